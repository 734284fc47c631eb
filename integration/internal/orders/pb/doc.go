// Package pb is what protoc generates from orders.proto.
package pb
