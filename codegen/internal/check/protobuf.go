package check

import (
	"cmp"
	"go/types"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

// This file handles the protobuf messages that a package sends or stores.
//
// A shape is the text by which the lock file describes the encoding of a type. It names a message by its Go type, but the message
// is the same as long as its protobuf name is. So the lock file has a section with the protobuf name of each such Go type. If
// another Go type now has a recorded name, the generated package has moved, and the shapes are rewritten. The name of the Go type
// alone would not be enough: pay/v1.Money and pay/v2.Money differ.

// messagesTitle is the title of that section. The name of an entry is a Go type, and its shape is the protobuf name.
const messagesTitle = "protobuf messages"

// wellKnownPath is the import path prefix of protobuf's well-known types. They never move.
const wellKnownPath = "google.golang.org/protobuf/"

// readProtoMessages reads //grain:protojson, anywhere in the package, and gives each message its protobuf name.
func readProtoMessages(c *checker) {
	asJSON := false
	for _, directive := range c.directives.all {
		if directive.spec != nil && directive.word == "protojson" && directive.arg == "" {
			directive.used = true
			asJSON = true
		}
	}

	for _, t := range c.m.Types.All {
		if t.Class == Proto {
			t.Message = c.program.MessageName(t.MessageType())
			t.ProtoJSON = asJSON
		}
	}
}

// MessageType returns the Go struct of a type of the class Proto.
func (t *Type) MessageType() *types.TypeName {
	return types.Unalias(t.Go.(*types.Pointer).Elem()).(*types.Named).Obj()
}

// messageNames returns the protobuf names of the messages that could move, keyed by their Go types as written in shapes.
func (m *Model) messageNames() map[string]string {
	names := map[string]string{}
	for _, t := range m.Types.All {
		if t.Class == Proto && t.Message != "" && !strings.HasPrefix(t.MessageType().Pkg().Path(), wellKnownPath) {
			names[strings.TrimPrefix(m.Types.Shape(t), "proto:")] = t.Message
		}
	}

	return names
}

// moveMessages rewrites the shapes of the messages whose Go type differs from the one in the lock file.
func (n *lockFileUpdater) moveMessages() {
	s := n.f.Peek(messagesTitle)
	if s == nil {
		return
	}

	declared := n.m.messageNames()
	moved := map[string]string{}
	for _, goType := range slices.Sorted(maps.Keys(declared)) {
		for _, e := range s.Entries {
			if e.Retired || e.Shape != declared[goType] || declared[e.Name] != "" {
				continue
			}

			moved[e.Name] = goType
			if s.Entry(goType) == nil {
				e.Name = goType
			} else {
				e.Retired = true
			}
		}
	}

	// The protobuf names in the section are not Go types, although they may look the same, so they must not be renamed.
	names := slices.Clone(s.Entries)
	s.Entries = nil
	n.f.RenameWords(moved)
	s.Entries = names
}

// RecordMessages adds the protobuf names of the package's messages to the lock file. Call it after Number.
func (m *Model) RecordMessages(f *lock.File) {
	declared := m.messageNames()
	if len(declared) == 0 {
		return
	}

	// A message that is no longer used keeps its entry, because sections with //grain:dropped may refer to it. Take marks an entry
	// as still declared, and creates it if it is new.
	s := f.Section(messagesTitle)
	for _, e := range s.Entries {
		if e.Retired {
			continue
		}

		e.Shape = cmp.Or(declared[e.Name], e.Shape)
		_, _ = s.Take(e.Name, e.Shape) // Take cannot fail, because the shape is the entry's own.
	}

	for _, goType := range slices.Sorted(maps.Keys(declared)) {
		_, _ = s.Take(goType, declared[goType]) // The entry is new or has this shape, so Take cannot fail.
	}
}

var messageInShape = regexp.MustCompile(`proto:([^\s,\])]+)`)

// guessMoves adds to likelyRenames the messages of a changed shape that may have moved before the lock file recorded their
// protobuf names.
func (n *lockFileUpdater) guessMoves(changed *lock.Changed) {
	locked := messageInShape.FindAllStringSubmatch(changed.Locked, -1)
	declared := messageInShape.FindAllStringSubmatch(changed.Declared, -1)
	if len(locked) != len(declared) {
		return
	}

	recorded := n.f.Peek(messagesTitle)
	for i := range locked {
		old, name := locked[i][1], declared[i][1]
		if old != name && path.Ext(old) == path.Ext(name) && (recorded == nil || recorded.Entry(old) == nil) {
			n.likelyRenames[old] = name
		}
	}
}
