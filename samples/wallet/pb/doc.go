// Package pb is what protoc generates from wallet.proto.
package pb
