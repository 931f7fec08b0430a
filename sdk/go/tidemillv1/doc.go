// Package tidemillv1 has the generated messages and gRPC stubs of all public Tidemill services.
// Pass the result of the library's Client.Conn to a constructor such as [NewAdminClient].
package tidemillv1
