package check

import (
	"go/ast"
	"go/token"
	"go/types"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file handles the rooms of package presence, in which clients show each other a value, such as a cursor. The checker reads a
// declaration, and the lockFileUpdater records its key and value types in the lock file. The schemaBuilder adds the room to the
// generated schema as a grain interface. Its methods and messages are copied by hand from grains/presence/kind.go, and must stay
// equal to those.

const presencePath = load.Module + "/grains/presence"

// Room is a package-level presence.Room or presence.Family.
type Room struct {
	Name         string // the name of the Go variable
	DeclaredName string
	Pos          token.Pos
	Value        *Type
	Key          types.Type // nil for a single room
}

// readRoom reads a Room, and returns its declared name.
func (c *checker) readRoom(v *types.Var, call *ast.CallExpr) string {
	name, key, valueType := c.readKeyedDeclaration(v, call, "presence", "room", "cursors")
	if valueType == nil {
		return ""
	}

	value := c.checkReplicable(v.Pos(), "the value of "+v.Name(), c.storedType(v.Pos(), "the value of "+v.Name(), valueType))
	if value == nil {
		return name
	}

	if value.Class != Struct {
		c.report(v.Pos(), "the value of %s (%s) is not a struct of yours: declare one, with a field of that type", v.Name(), c.typeString(valueType))
	}

	for t := range reachableTypes([]*Type{value}) {
		if reachableTypes(parts(t))[t] { // A single value that is nested too deeply for JSON would end every browser's subscription to the room.
			c.report(v.Pos(), "the value of %s has a type that contains itself: use a list instead", v.Name())
			break
		}
	}

	c.m.Rooms = append(c.m.Rooms, &Room{Name: v.Name(), DeclaredName: name, Pos: v.Pos(), Value: value, Key: key})
	return name
}

// lockRooms records the key type and the value type of each room in the lock file, and rejects changes to them, because clients of
// two builds may meet in a room. Nothing is stored, so a room may be removed freely.
func (n *lockFileUpdater) lockRooms() {
	for _, r := range n.m.Rooms {
		s := n.f.Section("room " + r.DeclaredName)
		fix := addAnotherFix("room", r.DeclaredName)
		n.lockKey(r.Pos, s, r.Key, fix)
		n.assignNumbers(s, "room "+r.DeclaredName+": its ", []entrySpec{{pos: r.Pos, name: "value", shape: n.m.Types.Shape(r.Value), fix: fix}})
	}

	for _, s := range n.f.Unused("room ") {
		n.f.Remove(s)
	}
}

// addRoom describes the grain of package presence as an interface that uses the application's value type. presence.News is the
// update that Watch returns.
func (d schemaBuilder) addRoom(r *Room) {
	listOf := func(element string) string {
		d.table.Types["[]"+element] = wire.TypeSchema{Class: "slice", Of: []string{element}}
		return "[]" + element
	}

	value := d.addType(r.Value)
	peer := "presence.Peer[" + value + "]"
	update := "presence.News[" + value + "]"
	d.table.Types[peer] = wire.TypeSchema{Class: "struct", Fields: fieldsOf("ID", "string", "Principal", "string", "Value", value)}
	d.table.Types[update] = wire.TypeSchema{
		Class:  "struct",
		Fields: fieldsOf("Version", "uint64", "Whole", "bool", "Peers", listOf(peer), "Gone", listOf("string")),
	}

	traits := wire.Traits{ReadOnly: true}
	s := wire.InterfaceSchema{Name: r.DeclaredName, Is: wire.IsGrain, Ref: r.Name, KeyFields: keyFields(r.Key), Methods: []wire.MethodSchema{
		{Number: 1, Name: "Show", Traits: traits, Args: fieldsOf("member", "string", "number", "uint64", "value", value)},
		{Number: 2, Name: "Hide", Traits: traits, Args: fieldsOf("member", "string", "number", "uint64")},
		{Number: 3, Name: "Watch", Traits: traits, Args: fieldsOf("member", "string", "after", "uint64"), Result: update},
	}}

	if r.Key != nil {
		s.Key = keyShape(r.Key)
	}

	d.table.Interfaces = append(d.table.Interfaces, s)
}

// fieldsOf returns the fields for alternating names and types, numbered from 1.
func fieldsOf(namesAndTypes ...string) (all []wire.FieldSchema) {
	for i := 0; i < len(namesAndTypes); i += 2 {
		all = append(all, wire.FieldSchema{Number: uint32(len(all) + 1), Name: namesAndTypes[i], Type: namesAndTypes[i+1]})
	}
	return all
}
