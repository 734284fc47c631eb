package main

import (
	"cmp"
	"encoding/hex"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/bufbuild/protocompile"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

// encodedAs names the messages of those golden files of package crdt that have none of their own name.
var encodedAs = map[string]string{
	"ORMapOp": "ORMap", "RWSetOp": "SetOp", "GMapDigest": "KeyDigest", "ORMapDigest": "SetDigest", "RWSetDigest": "SetDigest",
	"CounterDigest": "Counter", "GFlagDigest": "GFlag", "MaxRegisterDigest": "MaxRegister", "MinRegisterDigest": "MinRegister",
	"DWFlagDigest": "CausalDigest", "EWFlagDigest": "CausalDigest", "MVRegisterDigest": "CausalDigest",
	"GSetDigest": "SetHashes", "TwoPhaseSetDigest": "SetHashes", "MergingMapDigest": "RegisterMapDigest", "MergingMapOp": "RegisterMapOp",
}

// The library of protobuf reads all golden bytes by the descriptions. It must know each field, and meet each one.
func TestDescriptionsFitTheGoldenBytes(t *testing.T) {
	t.Parallel()

	const root = "../../.."
	var protos []string
	goldens := map[string]string{}
	require.NoError(t, fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case slices.Contains([]string{".git", "bin", "codegen", "integration", "samples", "cluster/web"}, name) && entry.IsDir():
			return fs.SkipDir
		case path.Ext(name) == ".proto":
			protos = append(protos, name)
		case strings.HasSuffix(name, decodetest.GoldenFile), path.Dir(name) == "crdt/testdata/golden":
			text, err := os.ReadFile(path.Join(root, name))
			goldens[name] = string(text)
			return err
		}

		return err
	}))

	require.Contains(t, protos, "txn/commit/"+protoFile)
	files, err := (&protocompile.Compiler{Resolver: &protocompile.SourceResolver{ImportPaths: []string{root}}}).Compile(t.Context(), protos...)
	require.NoError(t, err)

	d := described{t, map[string]protoreflect.MessageDescriptor{}, map[protoreflect.FullName]bool{}}
	for _, f := range files {
		d.add(path.Dir(f.Path()), f.Messages())
	}

	for file, text := range goldens {
		dir, _, _ := strings.Cut(file, "/testdata/")
		if name, ok := strings.CutSuffix(path.Base(file), ".hex"); ok {
			name, _, _ = strings.Cut(name, "-")
			if strings.HasSuffix(file, "-digest.hex") {
				name += "Digest"
			}
			if !strings.HasPrefix(name, "Struct") { // the application numbers its fields
				d.parse(dir, cmp.Or(encodedAs[name], name), strings.ReplaceAll(text, "\n", ""))
			}

			continue
		}

		for line := range strings.Lines(text) {
			columns := strings.Split(line, "\t")
			name, _, _ := strings.Cut(columns[0], "/")
			d.parse(dir, name, columns[1][1:])
		}
	}

	require.Empty(t, slices.Sorted(maps.Keys(d.unmet)), "no golden bytes have these fields: see integration/README.md")
}

type described struct {
	*testing.T
	messages map[string]protoreflect.MessageDescriptor // by directory and name, in lower case
	unmet    map[protoreflect.FullName]bool
}

func (d described) add(dir string, all protoreflect.MessageDescriptors) {
	for i := range all.Len() {
		m := all.Get(i)
		name := strings.ToLower(dir + "." + string(m.Name()))
		d.messages[name] = m

		for j := range m.Fields().Len() {
			d.unmet[m.Fields().Get(j).FullName()] = true
		}

		d.add(name, m.Messages())
	}
}

// parse reads one sample. With the names "A+B", B has the fields that A lacks.
func (d described) parse(dir, names, digits string) {
	b, err := hex.DecodeString(digits)
	require.NoError(d, err)

	for name := range strings.SplitSeq(names, "+") {
		of := d.messages[strings.ToLower(dir+"."+name)]
		require.NotNil(d, of, "%s describes no %s", dir, name)
		m := dynamicpb.NewMessage(of)
		assert.NoError(d, proto.Unmarshal(b, m), "%s: %s", of.FullName(), digits)
		b = d.meet(m)
	}

	assert.Empty(d, b, "%s of %s has fields that are not described", names, dir)
}

// meet notes the fields of a message, and returns its unknown ones. Inner messages must have none.
func (d described) meet(m protoreflect.Message) []byte {
	for f, v := range m.Range {
		delete(d.unmet, f.FullName())
		inner := func(v protoreflect.Value) {
			if f.Message() != nil {
				assert.Empty(d, d.meet(v.Message()), "%s has fields that are not described", f.FullName())
			}
		}

		if !f.IsList() {
			inner(v)
			continue
		}

		for i := range v.List().Len() {
			inner(v.List().Get(i))
		}
	}

	return m.GetUnknown()
}
