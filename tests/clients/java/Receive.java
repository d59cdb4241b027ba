import java.time.Duration;
import java.util.List;
import storybus.ApiClient;
import storybus.api.PullApi;
import storybus.api.TokensApi;
import storybus.model.Ack;

class Receive {
  public static void main(String[] arguments) throws Exception {
    String workspace = System.getenv("STORYBUS_WORKSPACE");
    String consumer = System.getenv("STORYBUS_CLIENT_ID");
    String secret = System.getenv("STORYBUS_CLIENT_SECRET");
    ApiClient client = new ApiClient();
    client.setReadTimeout(Duration.ofSeconds(30));
    client.updateBaseUri(System.getenv("STORYBUS_URL").replaceAll("/$", ""));
    var token = new TokensApi(client).tokenIssue("client_credentials", consumer, secret, null);
    String header = "Bearer " + token.getAccessToken();
    client.setRequestInterceptor(request -> request.header("Authorization", header));

    PullApi bus = new PullApi(client);
    var received = bus.messageReceive(workspace, consumer, null, null, null, null);
    for (var delivery : received.getMessages()) {
      System.out.println("received " + delivery.getEnvelope().get("message_id"));
      Ack handles = new Ack().receiptHandles(List.of(delivery.getReceiptHandle()));
      var settled = bus.messageAck(workspace, consumer, handles);
      System.out.println("acknowledged " + settled.getOk().size());
    }
  }
}
