import java.net.URI;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.auth.credentials.StaticCredentialsProvider;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.sqs.SqsClient;
import software.amazon.awssdk.services.sqs.model.Message;
import software.amazon.awssdk.services.sqs.model.MessageAttributeValue;
import software.amazon.awssdk.services.sqs.model.QueueAttributeName;
import software.amazon.awssdk.services.sqs.model.QueueDoesNotExistException;
import software.amazon.awssdk.services.sqs.model.SendMessageBatchRequestEntry;

/** The SDK verifies the digests of the body and of the attributes on every send and receive. */
public class RoundTrip {
  public static void main(String[] args) {
    try (SqsClient sqs = SqsClient.builder()
        .endpointOverride(URI.create(args[0]))
        .region(Region.EU_WEST_1)
        .credentialsProvider(StaticCredentialsProvider.create(AwsBasicCredentials.create("test", "test")))
        .build()) {
      String url = sqs.createQueue(r -> r.queueName("java").attributes(
          Map.of(QueueAttributeName.VISIBILITY_TIMEOUT, "3600"))).queueUrl();
      var arn = sqs.getQueueAttributes(r -> r.queueUrl(url).attributeNames(QueueAttributeName.QUEUE_ARN));
      expect("arn:aws:sqs:eu-west-1:000000000000:java", arn.attributes().get(QueueAttributeName.QUEUE_ARN));

      String body = "<\u00e9\r\n\ud83d\ude00>";
      var attributes = Map.of(
          "Z", MessageAttributeValue.builder().dataType("String.label").stringValue("\u20ac").build(),
          "a.n", MessageAttributeValue.builder().dataType("Number").stringValue("-1.50").build(),
          "a.b", MessageAttributeValue.builder().dataType("Binary.gif")
              .binaryValue(SdkBytes.fromByteArray(new byte[] {0, -1})).build());
      sqs.sendMessage(r -> r.queueUrl(url).messageBody(body).messageAttributes(attributes));
      var entry = SendMessageBatchRequestEntry.builder().id("1").messageBody(body).messageAttributes(attributes).build();
      expect(false, sqs.sendMessageBatch(r -> r.queueUrl(url).entries(entry)).hasFailed());

      List<Message> messages = new ArrayList<>();
      for (String names : List.of("All", "a.*")) {
        messages.addAll(sqs.receiveMessage(r -> r.queueUrl(url).waitTimeSeconds(20).messageAttributeNames(names)).messages());
      }
      expect(List.of(body, body), messages.stream().map(Message::body).toList());
      expect(attributes, messages.get(0).messageAttributes());
      expect(2, messages.get(1).messageAttributes().size());
      messages.forEach(m -> sqs.deleteMessage(r -> r.queueUrl(url).receiptHandle(m.receiptHandle())));
      expect(false, sqs.receiveMessage(r -> r.queueUrl(url)).hasMessages());

      sqs.deleteQueue(r -> r.queueUrl(url));
      try {
        sqs.getQueueUrl(r -> r.queueName("java"));
        throw new AssertionError("the deleted queue still exists");
      } catch (QueueDoesNotExistException e) {
        expect("AWS.SimpleQueueService.NonExistentQueue", e.awsErrorDetails().errorCode());
      }
    }
  }

  static void expect(Object expected, Object actual) {
    if (!Objects.equals(expected, actual)) {
      throw new AssertionError("expected " + expected + ", but got " + actual);
    }
  }
}
