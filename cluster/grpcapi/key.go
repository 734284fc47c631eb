package grpcapi

import (
	"encoding/hex"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
)

// This file finds the key of the grain that a call is for: in its metadata, or in a field of its request.

const defaultKeyMetadata, binarySuffix = "grain-key", "-bin"

// keyOf returns the key in the metadata entry of that name, or in its binary form.
func keyOf(header http.Header, name string) (string, error) {
	name = strings.TrimSuffix(name, binarySuffix)

	plain := header.Values(name)
	binary := header.Values(name + binarySuffix)
	switch {
	case len(plain)+len(binary) != 1:
		return "", fmt.Errorf("name one grain: put its key into the metadata %s, or into %[1]s-bin if it is not plain ASCII", name)
	case len(plain) == 1:
		return plain[0], nil
	}

	key, err := connect.DecodeBinaryHeader(binary[0])
	if err != nil {
		return "", fmt.Errorf("%s-bin: %w", name, err)
	}
	return string(key), nil
}

// keyField is the field of a request that holds the key. path leads to it through nested messages.
type keyField struct {
	name string
	path []protoreflect.FieldDescriptor
}

var invalidKeyKinds = []protoreflect.Kind{
	protoreflect.BoolKind, protoreflect.EnumKind, protoreflect.FloatKind, protoreflect.DoubleKind, protoreflect.MessageKind, protoreflect.GroupKind,
}

// findKeyField returns the first of the named fields that a request declares, or the zero value if it has none of them.
func findKeyField(request protoreflect.MessageDescriptor, names []string) (keyField, error) {
	for _, name := range names {
		path := fieldPath(request, name)
		if path == nil {
			continue
		}

		isRepeated := func(f protoreflect.FieldDescriptor) bool { return f.Cardinality() == protoreflect.Repeated }
		if slices.ContainsFunc(path, isRepeated) || slices.Contains(invalidKeyKinds, path[len(path)-1].Kind()) {
			return keyField{}, fmt.Errorf("the field %q cannot hold a key. Name a single string, integer or bytes", name)
		}
		return keyField{name, path}, nil
	}
	return keyField{}, nil
}

// fieldPath resolves a name such as "wallet.id". It returns nil if the message has no such field.
func fieldPath(message protoreflect.MessageDescriptor, name string) (path []protoreflect.FieldDescriptor) {
	for step := range strings.SplitSeq(name, ".") {
		if message == nil {
			return nil
		}

		field := message.Fields().ByName(protoreflect.Name(step))
		if field == nil {
			return nil
		}

		path = append(path, field)
		message = field.Message()
	}
	return path
}

// text returns the text of the key in a request. It refuses a zero value, because all calls that lack a key would otherwise
// share one grain. An optional field may be set to that value.
func (k keyField) text(request protoreflect.Message) (string, error) {
	value := protoreflect.ValueOfMessage(request)
	for _, field := range k.path {
		if !value.Message().Has(field) {
			return "", front.Wrong(k.name, "this field names the grain, and is not set")
		}
		value = value.Message().Get(field)
	}

	text := value.String()
	if bytes, ok := value.Interface().([]byte); ok {
		text = hex.EncodeToString(bytes)
	}

	if text == "" || reflect.ValueOf(value.Interface()).IsZero() {
		return "", front.Wrong(k.name, "this field names the grain, and is empty or 0")
	}
	return text, nil
}
