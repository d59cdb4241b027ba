// The bus as a nested stack of a CDK app. Upload the bundle first, as docs/releases.md says.
import { App, CfnOutput, CfnStack, Stack, Token } from "aws-cdk-lib";

const app = new App();
const bucket: string = app.node.getContext("bucket");
const release: string = app.node.getContext("release");
const stack = new Stack(app, "Newsroom");

const bus = new CfnStack(stack, "Bus", {
  templateUrl: `https://${bucket}.s3.${stack.region}.${stack.urlSuffix}/module-${release}.yaml`,
  // Name every parameter that you change here: a nested stack keeps no others.
  parameters: { Prefix: "storybus", CodeBucket: bucket },
});

new CfnOutput(stack, "BaseUrl", { value: Token.asString(bus.getAtt("Outputs.BaseUrl")) });
// What commands such as `storybus deploy-check` take as STACK.
new CfnOutput(stack, "BusStack", { value: bus.ref });
