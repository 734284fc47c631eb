// Package grpcapi serves grains over gRPC, gRPC-Web and Connect, for your own .proto files or those that grainc writes.
//
// It passes each call to the handler of Silo.API, inside the process. Both therefore have the same principals, rules,
// quotas and idempotency keys, and serve the same methods. docs/http.md has an example, and the error codes.
//
// # Serving
//
// gRPC requires HTTP/2, which silo.Serve supports with and without TLS. In a server of your own without TLS, call
// SetUnencryptedHTTP2 of its Protocols. [New] fails if a file describes a different version of an interface than the generated
// code. Two packages with the same name need a handler each.
//
// Server reflection requires no login, and lists all methods in the files. The health check grpc.health.v1.Health/Check
// requires no login either. It returns SERVING while the silo is serving.
//
// # Calls
//
// The required metadata entry grain-key contains the grain's key as text. Use grain-key-bin in its place for a key that
// is not printable ASCII, or that begins or ends with a space. idempotency-key works as it does over HTTP. With
// Connect, curl is enough:
//
//	curl -H 'Authorization: Bearer TOKEN' -H 'Grain-Key: ada' --json '{"amount": 70}' https://shop.example:8443/shop.Account/Deposit
//
// Connect's JSON is protobuf's JSON for the .proto file, and differs from that of Silo.API. An unknown field is refused in
// JSON, and skipped in protobuf. A method that was renamed with //grain:was answers to both names. A call ends at the client's
// deadline, or after APIConfig.Timeout.
//
// If the cluster is linked with clusters in other regions, send a session token in the metadata martinelli-session. The next
// token comes in the response's header metadata. If the region has not received the token's writes in time, the error Behind has
// the code UNAVAILABLE. If the writes are lost, the error SessionLost has the code ABORTED.
//
// An error of Silo.API has a google.rpc.ErrorInfo. Its reason is the error's name, such as shop.TooPoor. Its metadata contains
// fate, which tells whether the call ran. Where they apply, it also contains id, field, data (in JSON) and reason (the message of
// the rule that denied the call). A google.rpc.RetryInfo means that the call is safe to retry.
//
// # Your own services
//
// [NewWithServices] serves a service of your own .proto file under its own names, so existing clients work unchanged. Package
// grains/grpcgrain explains how it becomes the interface of a grain. These calls differ from the above in a few ways:
//
//   - The key may be in a field of the request, or in a metadata entry of your choice: see [Service]. If it is in a field, the
//     rules are asked after the message has been received. The login and the Memory quota still come first.
//   - If the method's error has a gRPC status, the client gets its code, message and details, without the API's ErrorInfo. Other
//     errors are as above. That includes a status from OnActivate, because the method has not run.
//   - Unknown fields in protobuf reach the grain. A message passes inside the silo as base64, so it may have three quarters of
//     APIConfig.MaxBody. Messages are nested at most 400 deep.
//   - Metadata other than the key does not reach the grain. The login function of Silo.API sees it as headers.
//
// # Limits
//
//   - Only methods of grains are served. Use Silo.API for variables, views, sagas, events and observers. A reference to an
//     observer arrives empty.
//   - An iterator ends when its stream is cancelled or lost, and does not resume.
//   - Values pass through JSON inside the silo, so a call costs more than one through Silo.API.
//   - A method gets UNIMPLEMENTED and does not run if its arguments or its result have a field with the tag json:"-". That
//     field would arrive as zero.
//   - A request has at most [Config.MaxMessage] bytes, both before and after decompression. Converted to the API's
//     JSON, it has at most APIConfig.MaxBody.
//   - A request is received after the login and the rules have admitted its sender, and then counts towards that
//     principal's Memory quota. In Connect's JSON, each object counts as 1 KiB.
//   - Protobuf's libraries refuse a string that is not UTF-8.
package grpcapi

// For maintainers: "the API" is the http.Handler of Silo.API, and Connect is the library that speaks all three protocols.
//
//	grpcapi.go   compiles the .proto files, and registers a handler for each method
//	service.go   does the same for the application's own services; message.go converts their messages
//	key.go       finds the grain's key
//	method.go    the handler of a method; it builds the in-process request for the API
//	exchange.go  one call, for which the API and Connect run concurrently
//	codec.go     the request, from protobuf to the API's JSON
//	response.go  the API's result, events or problem, for Connect
//
// A problem is an error of the API in JSON. Its field "fate" states whether the method has run. A front.Inner in the context tells the
// API that a request comes from this package, and lets the two share limits and the deadline. Before it reads its body, the API
// sets Inner.MaxBody and Inner.Reserve. Reserve gets the total of bytes so far, and counts it as the principal's Memory. This
// package sets Inner.Deadline, and Inner.Refusal for an error that the API must return once it has checked the login.
