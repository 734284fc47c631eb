package encoders

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/bench/internal/encoders/parcel"
)

// parcels describes a parcel to package proto, as grainc -proto does.
func parcels(t *testing.T) protoreflect.MessageDescriptor {
	type f = descriptorpb.FieldDescriptorProto
	one := func(name string, n int32, typ descriptorpb.FieldDescriptorProto_Type, of string) *f {
		d := &f{Name: proto.String(name), Number: proto.Int32(n), Type: typ.Enum(), Label: descriptorpb.FieldDescriptorProto_LABEL_OPTIONAL.Enum()}
		if of != "" {
			d.TypeName = proto.String(".test." + of)
		}
		return d
	}

	many := func(d *f) *f {
		d.Label = descriptorpb.FieldDescriptorProto_LABEL_REPEATED.Enum()
		return d
	}

	message := func(name string, fields ...*f) *descriptorpb.DescriptorProto {
		return &descriptorpb.DescriptorProto{Name: proto.String(name), Field: fields}
	}

	const (
		sint, uint    = descriptorpb.FieldDescriptorProto_TYPE_SINT64, descriptorpb.FieldDescriptorProto_TYPE_UINT64
		text          = descriptorpb.FieldDescriptorProto_TYPE_STRING
		double, float = descriptorpb.FieldDescriptorProto_TYPE_DOUBLE, descriptorpb.FieldDescriptorProto_TYPE_FLOAT
		boolean, sub  = descriptorpb.FieldDescriptorProto_TYPE_BOOL, descriptorpb.FieldDescriptorProto_TYPE_MESSAGE
		signed        = descriptorpb.FieldDescriptorProto_TYPE_INT64
		signedShort   = descriptorpb.FieldDescriptorProto_TYPE_INT32
	)

	key := one("key", 1, text, "") // an empty one is a key, too
	key.Proto3Optional, key.OneofIndex = proto.Bool(true), proto.Int32(0)
	ref := message("PostRef", key)
	ref.OneofDecl = []*descriptorpb.OneofDescriptorProto{{Name: proto.String("_key")}}

	file, err := protodesc.NewFile(&descriptorpb.FileDescriptorProto{
		Name: proto.String("parcel.proto"), Package: proto.String("test"), Syntax: proto.String("proto3"),
		MessageType: []*descriptorpb.DescriptorProto{
			message("Parcel", one("id", 1, text, ""), many(one("ints", 2, sint, "")), many(one("uints", 3, uint, "")),
				many(one("doubles", 4, double, "")), many(one("floats", 5, float, "")), many(one("flags", 6, boolean, "")),
				many(one("names", 7, text, "")), one("at", 8, sub, "Time"), one("later", 9, sub, "AnyTime"), one("weight", 10, sub, "Number"),
				one("box", 11, sub, "Box"), one("spare", 12, sub, "Box"), many(one("boxes", 13, sub, "Box")), many(one("by_name", 14, sub, "Entry")),
				many(one("corners", 15, sint, "")), one("via", 16, sub, "PostRef"), one("takes", 17, sub, "Duration"), one("price", 18, double, "")),
			message("Box", one("name", 1, text, ""), many(one("sizes", 2, sint, "")), one("inner", 3, sub, "Box")),
			message("Time", one("seconds", 1, sint, ""), one("nanoseconds", 2, sint, "")),
			message("AnyTime", one("value", 1, sub, "Time")),
			message("Number", one("value", 1, sint, "")),
			message("Text", one("value", 1, text, "")), ref,
			message("Entry", one("key", 1, sub, "Text"), one("value", 2, sub, "Box")),
			message("Duration", one("seconds", 1, signed, ""), one("nanos", 2, signedShort, "")),
		},
	}, nil)
	require.NoError(t, err)

	return file.Messages().ByName("Parcel")
}

// somebody writes messages in all the ways that protobuf allows.
type somebody struct{ *rand.Rand }

type field struct {
	number protowire.Number
	bytes  []byte // with the tag
}

// rewrite returns another encoding of what b is one of.
func (s somebody) rewrite(b []byte, d protoreflect.MessageDescriptor) []byte {
	var all []field
	for len(b) > 0 {
		number, typ, tag := protowire.ConsumeTag(b)
		size := protowire.ConsumeFieldValue(number, typ, b[tag:])
		value := b[tag : tag+size]
		b = b[tag+size:]

		switch f := d.Fields().ByNumber(number); {
		case f.Message() != nil:
			inner, _ := protowire.ConsumeBytes(value)
			inner = s.rewrite(inner, f.Message())
			if f.IsList() {
				all = append(all, submessage(number, inner))
				continue
			}

			for _, part := range s.parts(inner) {
				all = append(all, submessage(number, part))
			}
		case f.IsList() && typ == protowire.BytesType && f.Kind() != protoreflect.StringKind:
			packed, _ := protowire.ConsumeBytes(value)
			all = append(all, s.numbers(number, f.Kind(), packed)...)
		default:
			whole := append(protowire.AppendTag(nil, number, typ), value...)
			if !f.IsList() && s.IntN(3) == 0 { // what it was before does not count
				all = append(all, s.stale(number, typ))
			}
			all = append(all, field{number, whole})
		}
	}

	var out []byte
	for len(all) > 0 { // those of one number keep their order
		i := s.IntN(len(all))
		for j := range i {
			if all[j].number == all[i].number {
				i = j
				break
			}
		}

		out = append(out, all[i].bytes...)
		all = append(all[:i], all[i+1:]...)
	}

	return out
}

func submessage(number protowire.Number, b []byte) field {
	return field{number, protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), b)}
}

func (s somebody) stale(number protowire.Number, typ protowire.Type) field {
	b := protowire.AppendTag(nil, number, typ)
	switch typ {
	case protowire.VarintType:
		b = protowire.AppendVarint(b, 2*s.Uint64N(50)) // not negative, as nanoseconds must not be
	case protowire.Fixed64Type:
		b = protowire.AppendFixed64(b, math.Float64bits(s.Float64()))
	default:
		b = protowire.AppendString(b, "stale")
	}

	return field{number, b}
}

// parts cuts a message between its fields.
func (s somebody) parts(b []byte) [][]byte {
	parts := [][]byte{nil}
	for len(b) > 0 {
		_, _, n := protowire.ConsumeField(b)
		if s.IntN(3) == 0 {
			parts = append(parts, nil)
		}

		parts[len(parts)-1] = append(parts[len(parts)-1], b[:n]...)
		b = b[n:]
	}

	if s.IntN(4) == 0 {
		parts = append(parts, nil) // says nothing
	}

	return parts
}

// numbers writes packed numbers one by one, or as several packed fields.
func (s somebody) numbers(number protowire.Number, kind protoreflect.Kind, packed []byte) (all []field) {
	typ := map[protoreflect.Kind]protowire.Type{protoreflect.DoubleKind: protowire.Fixed64Type, protoreflect.FloatKind: protowire.Fixed32Type}[kind]
	for len(packed) > 0 {
		n := 0
		for range 1 + s.IntN(3) {
			if n < len(packed) {
				n += protowire.ConsumeFieldValue(number, typ, packed[n:])
			}
		}

		if s.IntN(2) == 0 {
			n = protowire.ConsumeFieldValue(number, typ, packed)
			all = append(all, field{number, append(protowire.AppendTag(nil, number, typ), packed[:n]...)})
		} else {
			all = append(all, submessage(number, packed[:n]))
		}

		packed = packed[n:]
	}

	return all
}

func (s somebody) box(depth int) parcel.Box {
	b := parcel.Box{Name: s.text()}
	for range s.IntN(5) {
		b.Sizes = append(b.Sizes, s.Int64()-s.Int64())
	}

	if depth > 0 && s.IntN(2) == 0 {
		inner := s.box(depth - 1)
		b.Inner = &inner
	}

	return b
}

func (s somebody) text() string { return []string{"", "a", "box", "a longer text"}[s.IntN(4)] }

func (s somebody) parcel() parcel.Parcel {
	p := parcel.Parcel{
		ID:    s.text(),
		At:    time.Unix(s.Int64N(1e10), s.Int64N(1e9)).UTC(),
		Box:   s.box(3),
		Price: s.Float64(),
		Via:   parcel.GetPost(wire.AtCaller{}, s.text()),
	}

	for range s.IntN(5) {
		p.Ints, p.Uints = append(p.Ints, -s.Int64()), append(p.Uints, s.Uint32())
		p.Doubles, p.Floats = append(p.Doubles, s.Float64()), append(p.Floats, s.Float32())
		p.Flags, p.Names, p.Boxes = append(p.Flags, s.IntN(2) == 0), append(p.Names, s.text()), append(p.Boxes, s.box(2))
	}

	if s.IntN(2) == 0 {
		later := p.At.Add(time.Hour)
		weight := s.Int64N(3)
		spare := s.box(2)
		p.Later, p.Weight, p.Spare, p.Takes = &later, &weight, &spare, durationpb.New(time.Duration(s.Int64N(1e12)))
		p.ByName = map[string]parcel.Box{s.text(): s.box(1), "other": s.box(0)}
		p.Corners = [3]int64{s.Int64(), 0, -s.Int64()}
	}

	return p
}

// Generated decoders take whatever package proto takes for the same value: fields in any order, numbers packed or not,
// submessages in parts, and of what is sent twice the last.
func TestDecodersTakeWhatProtobufAllows(t *testing.T) {
	t.Parallel()

	seed := rand.Uint64()
	s := somebody{rand.New(rand.NewPCG(seed, 0))}
	d := parcels(t)
	codec := parcel.PostMethods()[0].(*wire.Method[parcel.Parcel, parcel.Parcel]).Args
	for range 3000 {
		ours := codec.Append(nil, s.parcel())
		m := dynamicpb.NewMessage(d)
		require.NoError(t, proto.Unmarshal(ours, m), "seed %d", seed)
		theirs, err := proto.Marshal(m)
		require.NoError(t, err)
		other := s.rewrite(theirs, d)
		same := dynamicpb.NewMessage(d)
		require.NoError(t, proto.Unmarshal(other, same), "seed %d", seed)
		require.True(t, proto.Equal(m, same), "seed %d: the test has written something else", seed)

		got, err := codec.Decode(other)
		require.NoError(t, err, "seed %d", seed)
		require.Equal(t, ours, codec.Append(nil, got), "seed %d", seed)
	}
}
