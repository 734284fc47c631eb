//go:build modules

package integration

// Nothing compiles this file. Its import keeps "go mod tidy" from removing google.golang.org/genproto from go.mod.
//
// Pebble's cockroachdb/errors requires a version of that module from before googleapis/rpc and googleapis/api became modules
// of their own. Unless go.mod selects a later version, an application that imports gRPC or the OTLP exporter finds those
// packages in two modules, and its "go mod tidy" fails with "ambiguous import".
import _ "google.golang.org/genproto/protobuf/field_mask"
