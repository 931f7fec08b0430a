// Usage: round-trip.js URL FORMAT [HEX...]. Reads the given records.
// Then writes and reads an order whose schema has a reference, and prints the record in hex.
const assert = require("node:assert/strict");
const { create, createFileRegistry, fromJson } = require("@bufbuild/protobuf");
const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");

// The package's index would also load the clients of several clouds.
const load = (module) => require(`@confluentinc/schemaregistry/dist/${module}`);
const { SchemaRegistryClient } = load("schemaregistry-client");
const { SerdeType, HeaderSchemaIdSerializer } = load("serde/serde");

const [url, format, ...records] = process.argv.slice(2);
const serde = load(`serde/${format.toLowerCase()}`);
// Each user gets its own client, so that no cache hides a request.
const client = () => new SchemaRegistryClient({ baseURLs: [url] });
const order = { total: { units: 12 } };

async function register(name, money, schema) {
  const schemaType = format.toUpperCase();
  await client().register(name, { schemaType, schema: JSON.stringify(money) });
  const references = [{ name, subject: name, version: 1 }];
  await client().register(`${format}-value`, { schemaType, schema: JSON.stringify(schema), references });
}

async function roundTrip(topic, config, message, type) {
  const serializer = new serde[`${format}Serializer`](client(), SerdeType.VALUE, config);
  if (type) serializer.registry.add(type);
  const headers = {};
  const bytes = await serializer.serialize(topic, message, headers);
  await read(topic, bytes, headers);
  return bytes;
}

async function read(topic, bytes, headers) {
  const deserializer = new serde[`${format}Deserializer`](client(), SerdeType.VALUE, { validate: true });
  assert.equal((await deserializer.deserialize(topic, bytes, headers)).total.units, 12);
}

function protobufType() {
  const file = (name, dependency, field) => ({
    name: `shop/${name}.proto`,
    package: "shop",
    syntax: "proto3",
    dependency,
    messageType: [{ name, field: [{ number: 1, label: "LABEL_OPTIONAL", jsonName: field.name, ...field }] }],
  });
  const money = file("Money", [], { name: "units", type: "TYPE_INT32" });
  const root = file("Order", [money.name], { name: "total", type: "TYPE_MESSAGE", typeName: ".shop.Money" });
  return createFileRegistry(fromJson(FileDescriptorSetSchema, { file: [money, root] })).getMessage("shop.Order");
}

async function main() {
  for (const record of records) await read(format, Buffer.from(record, "hex"), {});
  if (format === "Avro") {
    const record = (name, field) => ({ type: "record", namespace: "shop", name, fields: [field] });
    const money = record("Money", { name: "units", type: "int" });
    await register("shop.Money", money, record("Order", { name: "total", type: "shop.Money" }));
  } else if (format === "Json") {
    const object = (properties) => ({ type: "object", properties });
    await register("money.json", object({ units: { type: "integer" } }), object({ total: { $ref: "money.json" } }));
  }
  const type = format === "Protobuf" ? protobufType() : undefined;
  const message = type ? create(type, order) : order;
  // Without a type, the serializer derives a schema from the message.
  await roundTrip(type ? format : `${format}-derived`, { autoRegisterSchemas: true }, message, type);
  await roundTrip(format, { useLatestVersion: true, schemaIdSerializer: HeaderSchemaIdSerializer }, message, type);
  console.log((await roundTrip(format, { useLatestVersion: true }, message, type)).toString("hex"));
}

main();
