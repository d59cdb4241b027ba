// The bus as a nested stack of a CDK app. Upload the bundle first, as docs/releases.md says.
import { App, CfnOutput, CfnStack, Stack, Token } from "aws-cdk-lib";

const app = new App();
const bucket: string = app.node.getContext("bucket");
const release: string = app.node.getContext("release");
// Who gets the alarms. With the word none, they notify no one.
const alarmEmail: string = app.node.getContext("alarmEmail");
const stack = new Stack(app, "Newsroom");
const templates = `https://${bucket}.s3.${stack.region}.${stack.urlSuffix}`;
const prefix = "storybus";

const bus = new CfnStack(stack, "Bus", {
  templateUrl: `${templates}/module-${release}.yaml`,
  // Name every parameter that you change here: a nested stack keeps no others.
  parameters: { Prefix: prefix, CodeBucket: bucket, AlarmEmail: alarmEmail },
});

// Vendors with their own address and limits, such as { graphics: { Rate: "20", Burst: "40" } }.
// The values are parameters of deploy/stage.yaml: add MapDomain and AlarmTopicArn if the bus has them.
const stages: Record<string, Record<string, string>> = {};
for (const [name, parameters] of Object.entries(stages)) {
  const stage = new CfnStack(stack, `Stage-${name}`, {
    templateUrl: `${templates}/stage-${release}.yaml`,
    parameters: { Bus: prefix, Name: name, ...parameters },
  });
  stage.addDependency(bus);
  new CfnOutput(stack, `StageUrl-${name}`, {
    value: Token.asString(stage.getAtt("Outputs.BaseUrl")),
  });
}

new CfnOutput(stack, "BaseUrl", { value: Token.asString(bus.getAtt("Outputs.BaseUrl")) });
// What commands such as `storybus deploy-check` take as STACK.
new CfnOutput(stack, "BusStack", { value: bus.ref });
