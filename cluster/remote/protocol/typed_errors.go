package protocol

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// typedErrors lists the errors of reads and writes of variables that keep their Go type when a reply is encoded and decoded.
//
//pb:message NoRights crdt.NoRights decode=*decodeNoRights 1=Actor 2=Have 3=Want
//pb:message NotEverywhere wire.NotEverywhere decode=*decodeNotEverywhere 1=Variable 2=Silos,omitempty,counted
var typedErrors = &wire.ErrorTable{Errors: []wire.ErrorEntry{
	wire.ErrorStruct(1, wire.Codec[*crdt.NoRights]{Append: putNoRights, Decode: decodeNoRights}),
	wire.ErrorStruct(2, wire.Codec[*wire.NotEverywhere]{Append: putNotEverywhere, Decode: decodeNotEverywhere}),
	wire.Sentinel(3, wire.ErrBehind),
	wire.Sentinel(4, wire.ErrSessionLost),
}}

func appendError(b []byte, n protowire.Number, err error) []byte {
	return wire.AppendErrorField(b, n, err, typedErrors)
}

func decodeError(b []byte) (decoded, _ error) { return wire.DecodeError(b, typedErrors), nil }
