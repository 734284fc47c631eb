module github.com/martinelli-go/martinelli/cluster/grpcapi

go 1.26.0

require (
	connectrpc.com/connect v1.21.1
	connectrpc.com/grpcreflect v1.3.1
	github.com/bufbuild/protocompile v0.14.1
	github.com/martinelli-go/martinelli v0.0.0
	google.golang.org/genproto/googleapis/rpc v0.0.0-20261012220534-4341edf3f941
	google.golang.org/protobuf v1.36.12
)

require (
	github.com/klauspost/cpuid/v2 v2.2.10 // indirect
	github.com/zeebo/xxh3 v1.1.0 // indirect
	golang.org/x/sync v0.24.0 // indirect
	golang.org/x/sys v0.49.0 // indirect
)

// Keep this. Pebble asks for an older version, which has errdetails too. That import would be ambiguous in every silo.
require google.golang.org/genproto v0.0.0-20230822172742-b8732ec3820d // indirect

replace github.com/martinelli-go/martinelli => ../..
