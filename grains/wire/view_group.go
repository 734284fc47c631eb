package wire

import (
	"context"
	"encoding/hex"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// A reader may follow only the rows of one key of a view, which dataflow.Group calls a group. A client or a device that is
// connected through Silo.Edges or Silo.API follows those rows like a separate view, under a name of their own: the view's name,
// groupSeparator, and the encoded key in hex. A silo of an earlier release knows no view of that name. For grains that are placed
// together, see grouping.go.

// groupSeparator separates the view from the key in the name of a group.
const groupSeparator = "#group="

// GroupName returns the name of the view's group for an encoded key.
func GroupName(view string, key []byte) string {
	return view + groupSeparator + hex.EncodeToString(key)
}

// SplitGroup reverses GroupName. For the name of a view the key is nil.
func SplitGroup(name string) (view string, key []byte) {
	view, text, ok := strings.Cut(name, groupSeparator)
	key, err := hex.AppendDecode([]byte{}, []byte(text))
	if !ok || err != nil {
		return name, nil
	}

	return view, key
}

// KeyOfEntry returns the encoded key of an encoded flow.Entry, or nil if entry does not begin with a key.
func KeyOfEntry(entry []byte) []byte {
	if len(entry) == 0 || entry[0] != 1<<3|byte(protowire.BytesType) {
		return nil
	}
	key, _ := protowire.ConsumeBytes(entry[1:])
	return key
}

type groupKey struct{}

// WithGroup returns a context in which Engine.Follow need only return the group of that name. Clients and devices that are
// connected through Silo.Edges or Silo.API make use of that.
func WithGroup(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, groupKey{}, name)
}

// Following returns the name of the group that ctx asks for, or else view.
func Following(ctx context.Context, view string) string {
	if name, ok := ctx.Value(groupKey{}).(string); ok {
		return name
	}
	return view
}
