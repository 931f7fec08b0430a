// The SDK verifies the digest of each body, and sends requests to the host of the queue's URL.
const assert = require("node:assert/strict");
const { SQS, QueueDoesNotExist } = require("@aws-sdk/client-sqs");

async function main(endpoint) {
  const { AWS_ACCESS_KEY_ID: accessKeyId = "test", AWS_SECRET_ACCESS_KEY: secretAccessKey = "test" } = process.env;
  const sqs = new SQS({ endpoint, region: "us-east-1", credentials: { accessKeyId, secretAccessKey } });
  const Attributes = { FifoQueue: "true", ContentBasedDeduplication: "true", VisibilityTimeout: "3600" };
  const { QueueUrl } = await sqs.createQueue({ QueueName: "node.fifo", Attributes });
  assert.equal(QueueUrl, `${endpoint}/000000000000/node.fifo`);

  const bodies = ["first", "é\r\n😀", "<third>"];
  const MessageAttributes = { raw: { DataType: "Binary", BinaryValue: Uint8Array.of(0, 255) } };
  const Entries = bodies.map((MessageBody, n) => ({ Id: `${n}`, MessageBody, MessageGroupId: "g", MessageAttributes }));
  assert.equal((await sqs.sendMessageBatch({ QueueUrl, Entries })).Successful.length, 3);

  const receive = { QueueUrl, MaxNumberOfMessages: 10, MessageAttributeNames: ["All"] };
  const { Messages } = await sqs.receiveMessage({ ...receive, WaitTimeSeconds: 20 });
  assert.deepEqual(Messages.map((message) => message.Body), bodies);
  assert.deepEqual([...Messages[0].MessageAttributes.raw.BinaryValue], [0, 255]);
  const handles = Messages.map(({ ReceiptHandle }, n) => ({ Id: `${n}`, ReceiptHandle }));
  assert.equal((await sqs.deleteMessageBatch({ QueueUrl, Entries: handles })).Successful.length, 3);
  assert.equal((await sqs.receiveMessage(receive)).Messages, undefined);

  await sqs.deleteQueue({ QueueUrl });
  await assert.rejects(sqs.receiveMessage(receive), (error) => {
    assert.ok(error instanceof QueueDoesNotExist);
    assert.equal(error.Code, "AWS.SimpleQueueService.NonExistentQueue");
    return true;
  });
}

main(process.argv[2]);
