// Loads the stubs from proto/ and creates a client of the Messages service.
const path = require("node:path");
const grpc = require("@grpc/grpc-js");
const protoLoader = require("@grpc/proto-loader");

const definition = protoLoader.loadSync("tidemill/v1/messages.proto", {
  includeDirs: [path.join(__dirname, "../../proto")],
  defaults: true,
});
const { Messages } = grpc.loadPackageDefinition(definition).tidemill.v1;

module.exports = (server) => new Messages(server, grpc.credentials.createInsecure());
