// Formatc writes the codecs and the descriptions of what the engine stores and sends. It reads field tags and directives,
// and writes format_gen.go and format_gen.proto into each package that has any. Run it from the root of the module:
//
//	go run ./codegen/internal/formatc [-check] [directory ...]
//
// For a message Name of the Go type T it writes these. The decoder fills a zero value, and reads with wire.Field.
// Both have the type parameters of T.
//
//	func putName(b []byte, v *T) []byte
//	func takeName(b []byte, v *T) error
//
// # Messages
//
// A struct with tags is a message. A field is NUMBER[=PATH][,OPTION...]. A path leads into a struct, and a wire.ID has
// the paths Kind and Key. The tag "inline" takes over the tags of the field's own struct; that is then a message only
// if a field holds it, or with the option append or decode.
//
//	//pb:options append=*Append decode=DecodeCall
//	type Call struct {
//		Args []byte       `pb:"1,copy"`
//		Root wire.BlockID `pb:"2=Client 3=Seq"`
//	}
//
// Directives take options and fields, separated by spaces:
//
//	//pb:package ...            options for all messages of the package
//	//pb:options ...            in the comment of a struct
//	//pb:message Name TYPE ...  a foreign type, or a second encoding; the type "-" only describes
//	//pb:fields ...             continues the directive before it
//
// Options of a message; it may also set always, copy, cast and loose for all its fields, and OPTION=off takes one back:
//
//	described     a handwritten .proto file describes the package, so write none
//	append=[*]M   also write the method M(b) []byte; * takes a pointer
//	decode=[*]F   also write F(b) (T, error); * returns a pointer. With an error it returns zero, through wrap=F(error) error
//	order=1-3,9   write these fields first; the others follow by number
//	grow=EXPR     make room for so many bytes first
//	before=F      call F(v, b) error before decoding, and check=F calls F(v) error after it
//	unknown=F     call F(f) error for unknown fields, which are skipped otherwise
//	vet=F         call F(&f, err) error after reading each field, also if that failed
//	with=TYPE     both functions take a third parameter c, for options such as get=c.kind; given=TYPE: only the decoder
//
// # Fields
//
// Integers are plain varints, bytes alias their message, and times are those of wire.AppendTime. Zeros and nil pointers
// are left out. Structs and the elements of lists are always written. Expressions have no spaces or commas, and v is the
// message. A function ".M" is a method of the value, or of the message where the function takes v.
//
//	zigzag, fixed  sint64, fixed64
//	always         write a zero too; omitzero leaves out a zero struct, and omitempty a struct or an element without bytes
//	if=EXPR        write it only then; has=PATH names a boolean that says whether the field is there
//	copy           copy the bytes; empty ones are not nil
//	cast           cut a number to its type, where it would be refused; any number but 0 is true
//	loose          take any wire type, as wire.Field.Raw does
//	max=EXPR       refuse a greater number, or more bytes; limit=EXPR refuses a longer list
//	clamp=EXPR     read a greater number as that one
//	positive       leave out a negative number, and refuse one
//	known=EXPR     read it only then, and else call the function of unknown
//	pass=EXPR      the third parameter for its message, if not c, or zero in a decoder without c
//	once           refuse a second value for a pointer
//	counted        count the elements first, and make room for all
//	roomy, meter   make room for each element with wire.Roomy, or with meter.Grow
//	as=Name        the message of a struct, if not the first of its type
//	type=T         the type in the description, such as bytes, []uint64 or commit.HandIn; name=N is the name there
//
// These leave a part to handwritten code:
//
//	enc=F, dec=F     the bytes of a value or an element: F(b, x) []byte, F(b) (X, error)
//	get=F            a value or an element: F(f) (X, error)
//	put=F, add=F     the whole field or list: F(b, number, x) []byte, F(x, f) (X, error)
//	write=F, read=F  with the message: F(b, number, v) []byte, F(v, f) error; "-" does nothing. With type, the path may be any name
//
// # How it works
//
// Formatc serves the framework's own formats; grainc is the generator for applications. "make generate" runs it. main.go
// finds and loads the packages. schema.go parses the tags and directives of one package into a schema, which is its list of
// messages. From that, codecs.go prints the Go file, and proto.go prints the description, which is the .proto file.
//
// A message has its Go type (nil if it is only described), its options, and its fields in the order of writing. A field has
// its number, its options, and its path from the message's struct. Its typ is the type of one value: list and ptr say that
// the Go field is a slice of those, a pointer to one, or both. Its id is set if it is the kind or the key of a wire.ID, and
// is the expression of that ID. field.kind names the encoding: a scalar type of protobuf, "array", "time" or "message".
// schema.line prints a line, and flush takes all that was printed.
package main
