package load

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"regexp"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
)

// This file reads the names and the descriptors of protobuf messages from the source that protoc-gen-go has written. Go types do
// not expose them, and grainc runs none of the application's code.

// ProtoType is a protobuf message or enum.
type ProtoType struct {
	Package string // "pay.v1"
	Name    string // within the package, such as "Order.Line"
	// Exactly one of Message and Enum is set.
	Message *descriptorpb.DescriptorProto
	Enum    *descriptorpb.EnumDescriptorProto
}

// typeListLine matches a line of a generated file's list of types: (*Money)(nil), // 1: pay.v1.Money
var typeListLine = regexp.MustCompile(`(?m)^\t\(\*(\w+)\)\(nil\),\s+// \d+: ([\w.]+)\r?$`)

// MessageName returns the full protobuf name of a Go type, such as "pay.v1.Money". It returns "" unless protoc-gen-go has
// generated the type.
func (p *Program) MessageName(t *types.TypeName) string {
	path := t.Pkg().Path()
	if p.messageNames[path] == nil {
		p.messageNames[path] = map[string]string{}
		for _, file := range p.protobufFiles(path) {
			text, _ := os.ReadFile(file) // The type-check has reported a file that cannot be read.
			for _, match := range typeListLine.FindAllSubmatch(text, -1) {
				p.messageNames[path][string(match[1])] = string(match[2])
			}
		}
	}

	return p.messageNames[path][t.Name()]
}

// ProtoTypes returns the messages and enums that the given Go packages declare or import, by their full names.
func (p *Program) ProtoTypes(paths []string) map[string]ProtoType {
	all := map[string]ProtoType{}
	seen := map[string]bool{}
	for queue := paths; len(queue) > 0; queue = queue[1:] {
		path := queue[0]
		files := p.protobufFiles(path)
		if seen[path] || len(files) == 0 {
			continue
		}

		seen[path] = true

		for _, name := range files {
			file := descriptorIn(name)
			addProtoTypes(all, file.GetPackage(), "", file.GetMessageType(), file.GetEnumType())
		}

		for _, imported := range p.listed[path].Imports {
			queue = append(queue, imported.PkgPath)
		}
	}

	return all
}

func (p *Program) protobufFiles(path string) (files []string) {
	listed := p.listed[path]
	if listed == nil {
		return nil
	}

	for _, name := range listed.GoFiles {
		if strings.HasSuffix(name, ".pb.go") {
			files = append(files, name)
		}
	}
	return files
}

// addProtoTypes adds messages and enums and their nested types to all. scope is "", or a message's name and a dot.
func addProtoTypes(all map[string]ProtoType, pkg, scope string, messages []*descriptorpb.DescriptorProto, enums []*descriptorpb.EnumDescriptorProto) {
	add := func(t ProtoType) { all[strings.TrimPrefix(pkg+"."+t.Name, ".")] = t }

	for _, enum := range enums {
		add(ProtoType{Package: pkg, Name: scope + enum.GetName(), Enum: enum})
	}
	for _, message := range messages {
		add(ProtoType{Package: pkg, Name: scope + message.GetName(), Message: message})
		addProtoTypes(all, pkg, scope+message.GetName()+".", message.GetNestedType(), message.GetEnumType())
	}
}

// descriptorIn returns the descriptor in a generated Go file, or nil if there is none.
func descriptorIn(name string) *descriptorpb.FileDescriptorProto {
	file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
	if err != nil {
		return nil
	}

	for node := range ast.Preorder(file) {
		spec, ok := node.(*ast.ValueSpec)
		if !ok || len(spec.Values) != 1 || !strings.HasSuffix(spec.Names[0].Name, "_rawDesc") {
			continue
		}

		descriptor := &descriptorpb.FileDescriptorProto{}
		if proto.Unmarshal(literalBytes(spec.Values[0]), descriptor) == nil {
			return descriptor
		}
	}
	return nil
}

// literalBytes evaluates a concatenation of string literals, or a byte slice literal. Different versions of protoc-gen-go write
// one or the other.
func literalBytes(expr ast.Expr) (b []byte) {
	for node := range ast.Preorder(expr) {
		literal, ok := node.(*ast.BasicLit)
		if !ok {
			continue
		}

		if text, err := strconv.Unquote(literal.Value); err == nil {
			b = append(b, text...)
		} else if number, err := strconv.ParseUint(literal.Value, 0, 8); err == nil {
			b = append(b, byte(number))
		}
	}
	return b
}
