import java.io.File;
import java.time.Duration;
import storybus.ApiClient;
import storybus.ApiException;
import storybus.api.PublishApi;
import storybus.api.TokensApi;
import storybus.model.Envelope;
import storybus.model.Published;
import storybus.model.Refused;

class Publish {
  public static void main(String[] arguments) throws Exception {
    String id = System.getenv("STORYBUS_CLIENT_ID");
    String secret = System.getenv("STORYBUS_CLIENT_SECRET");
    ApiClient client = new ApiClient();
    client.setReadTimeout(Duration.ofSeconds(30));
    client.updateBaseUri(System.getenv("STORYBUS_URL").replaceAll("/$", ""));
    var token = new TokensApi(client).tokenIssue("client_credentials", id, secret, null);
    String header = "Bearer " + token.getAccessToken();
    client.setRequestInterceptor(request -> request.header("Authorization", header));

    var json = client.getObjectMapper();
    Envelope message = json.readValue(new File("message.json"), Envelope.class);
    try {
      Published published = new PublishApi(client).messagePublishByToken(message, null);
      boolean duplicate = Boolean.TRUE.equals(published.getDuplicate());
      System.out.println((duplicate ? "duplicate " : "published ") + published.getMessageId());
    } catch (ApiException answer) {
      Refused refused = json.readValue(answer.getResponseBody(), Refused.class);
      System.out.println("refused " + refused.getViolations().get(0).getRule());
    }
  }
}
