package presence

import (
	"context"
	"runtime"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A room is a grain whose kind is written by hand, in this file: its three methods, their messages, and kindOf. Members
// (member.go) call the methods, and a room (room.go) serves them. The code generator, grainc, describes the same methods and
// messages in the schema table (codegen/internal/check/presence.go). So Silo.API serves a room as it does any grain.

// showRequest is the argument of Show and Hide.
//
//pb:options decode=decodeShowRequest
type showRequest struct {
	// Member is random, and other members never learn it.
	Member string `pb:"1"`
	// Number grows with each call of the member, so that a call that a newer one has overtaken undoes nothing.
	Number uint64 `pb:"2"`
	Value  []byte `pb:"3,copy"`
}

// Carried implements wire.Carrier. It returns the application's value in the request, and its codec, so that rules can see the value.
func (s showRequest) Carried(k wire.Kind) (encoded []byte, codec any) { return s.Value, k.Presence() }

// watchRequest is the argument of Watch.
//
//pb:options decode=decodeWatchRequest
type watchRequest struct {
	Member string `pb:"1"` // the watching member, which is left out of the reply
	After  uint64 `pb:"2"` // the version of the last reply, or 0
}

// roomUpdate is the reply of Watch: what has changed in a room.
//
//pb:options decode=decodeRoomUpdate
type roomUpdate struct {
	Version uint64   `pb:"1"`
	Whole   bool     `pb:"2"` // Peers is the complete list, so all other members have left
	Peers   []peer   `pb:"3"`
	Gone    []string `pb:"4"` // the IDs of the members that have left, or hidden their values
}

type peer struct {
	ID        string `pb:"1"`
	Principal string `pb:"2"`
	Value     []byte `pb:"3,copy"`
}

var (
	showRequestCodec  = wire.Codec[showRequest]{Append: func(b []byte, v showRequest) []byte { return putShowRequest(b, &v) }, Decode: decodeShowRequest}
	watchRequestCodec = wire.Codec[watchRequest]{Append: func(b []byte, v watchRequest) []byte { return putWatchRequest(b, &v) }, Decode: decodeWatchRequest}
	watchReplyCodec   = wire.Codec[roomUpdate]{Append: func(b []byte, v roomUpdate) []byte { return putRoomUpdate(b, &v) }, Decode: decodeRoomUpdate}
)

// server is implemented by *room. The methods reach the room through this interface, so that WebAssembly bundles do not link it.
type server interface {
	show(context.Context, showRequest) error
	hide(context.Context, showRequest) error
	watch(context.Context, watchRequest) (roomUpdate, error)
}

// All methods are ReadOnly, because they store nothing and may be repeated. The room has a lock of its own.
var (
	show = wire.Method[showRequest, struct{}]{
		Number: 1, Name: "Show", Traits: wire.Traits{ReadOnly: true}, Args: showRequestCodec, Result: wire.EmptyCodec,
		Do: func(ctx context.Context, r any, s showRequest) (struct{}, error) {
			return struct{}{}, r.(server).show(ctx, s)
		},
	}
	hide = wire.Method[showRequest, struct{}]{
		Number: 2, Name: "Hide", Traits: wire.Traits{ReadOnly: true}, Args: showRequestCodec, Result: wire.EmptyCodec,
		Do: func(ctx context.Context, r any, s showRequest) (struct{}, error) {
			return struct{}{}, r.(server).hide(ctx, s)
		},
	}
	watch = wire.Method[watchRequest, roomUpdate]{
		Number: 3, Name: "Watch", Traits: wire.Traits{ReadOnly: true}, Args: watchRequestCodec, Result: watchReplyCodec,
		Do: func(ctx context.Context, r any, w watchRequest) (roomUpdate, error) { return r.(server).watch(ctx, w) },
	}
)

func kindOf[V any](name string, codec wire.Codec[V]) wire.Kind {
	if runtime.GOOS == "js" { // No silo runs in a browser.
		return wire.NewPresenceKind(name, nil, codec)
	}

	shared := &sharedState{reencode: func(b []byte) ([]byte, error) {
		v, err := codec.Decode(b)
		if err != nil {
			return nil, err
		}
		return codec.Append([]byte{}, v), nil
	}}

	// Sealed marks the kind as one of the framework's own.
	k := wire.NewKind(name, wire.KindOptions{Sealed: true, IdleAfter: 2 * valueLifetime}, shared.newRoom, &show, &hide, &watch)
	return wire.NewPresenceKind(name, k.Grain(), codec)
}
