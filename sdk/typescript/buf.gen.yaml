version: v2
clean: true
inputs:
  - directory: ../../proto
    paths:
      - ../../proto/tidemill/v1
      - ../../proto/google/rpc
plugins:
  - local: protoc-gen-ts_proto
    out: build/gen
    strategy: all
    opt:
      - env=node
      - useOptionals=messages
      - forceLong=bigint
      - outputServices=grpc-js
      - outputJsonMethods=false
      - useExactTypes=false
      - importSuffix=.js
      - esModuleInterop=true
