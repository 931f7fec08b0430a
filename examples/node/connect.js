// Loads the stubs from proto/ and creates a client of the Messages service.
const path = require("node:path");
const grpc = require("@grpc/grpc-js");
const protoLoader = require("@grpc/proto-loader");

const definition = protoLoader.loadSync("tidemill/v1/messages.proto", {
  includeDirs: [path.join(__dirname, "../../proto")],
  defaults: true,
});
const { Messages } = grpc.loadPackageDefinition(definition).tidemill.v1;

// gRPC's default of 4 MiB is too small: a record can have 8 MiB, or 64 MiB if its producer compressed it.
const options = { "grpc.max_receive_message_length": 65 << 20 };

const connect = (server) => new Messages(server, grpc.credentials.createInsecure(), options);

// Returns whether the error is UNAVAILABLE, and prints it if so.
function retryable(error) {
  if (error.code !== grpc.status.UNAVAILABLE) return false;
  console.error("retrying:", error.details);
  return true;
}

module.exports = { connect, retryable };
