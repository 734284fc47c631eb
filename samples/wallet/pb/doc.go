// Package pb contains the code that protoc generates from wallet.proto.
package pb
