// A module of its own, so that it is no part of the library's module. check.sh fills in the other requirements in a copy.
module tidemill.dev/hosts

go 1.27.0

require tidemill.dev/sdk/go v0.0.0

replace tidemill.dev/sdk/go => ../
