// Formatc writes the codecs and the .proto descriptions of the messages that Martinelli itself stores and sends. It reads field
// tags and directives, and writes format_gen.go and format_gen.proto into each package that has any. Run it from the root of the
// module:
//
//	go run ./codegen/internal/formatc [-check] [directory ...]
//
// For a message Name of the Go type T it writes the following encoder and decoder. The decoder fills a zero value, and reads with
// wire.Field. Both have the type parameters of T.
//
//	func putName(b []byte, v *T) []byte
//	func consumeName(b []byte, v *T) error
//
// # Messages
//
// A struct with tags is a message. A field is written as NUMBER[=PATH][,OPTION...]. A path selects a field of a nested struct,
// and a wire.ID has the paths Kind and Key. The tag "inline" includes the tags of the field's own struct. That struct is then a
// message of its own only if another field holds it, or if it has the option append or decode.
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
//	//pb:message Name TYPE ...  a foreign type, or a second encoding; with the type "-", it appears only in the .proto file
//	//pb:fields ...             continues the directive before it
//
// The options of a message are listed below. A message may also set always, copy, cast and loose for all its fields, and
// OPTION=off clears an option.
//
//	described     a handwritten .proto file describes the package, so write none
//	append=[*]M   also write the method M(b) []byte; * takes a pointer
//	decode=[*]F   also write F(b) (T, error); * returns a pointer. On failure it returns a zero value and the error,
//	              which the option wrap=W first passes through W(error) error
//	order=1-3,9   write these fields first; the others follow by number
//	grow=EXPR     first grow the buffer by this many bytes
//	before=F      call F(v, b) error before decoding, and check=F calls F(v) error after it
//	unknown=F     call F(f) error for unknown fields, which are skipped otherwise
//	vet=F         call F(&f, err) error after reading each field, even if reading failed
//	with=TYPE     both functions take a third parameter c, for options such as get=c.kind; given=TYPE: only the decoder
//
// # Fields
//
// Integers are plain varints, decoded bytes alias the input buffer, and times are encoded as by wire.AppendTime. Zeros and nil
// pointers are left out. Structs and the elements of lists are always written. Expressions have no spaces or commas, and v is the
// message. A function ".M" is a method of the value, or of the message where the function takes v.
//
//	zigzag, fixed  sint64, fixed64
//	always         write a zero too; omitzero leaves out a zero struct, and omitempty a struct or an element whose encoding is empty
//	if=EXPR        write the field only if EXPR is true; has=PATH names a boolean that records whether the field is present
//	copy           copy the bytes; empty ones are not nil
//	cast           truncate a number to its type instead of rejecting it; any number except 0 is true
//	loose          accept any wire type, as wire.Field.Raw does
//	max=EXPR       reject a greater number, or more bytes; limit=EXPR rejects a longer list
//	clamp=EXPR     read a greater number as EXPR
//	positive       leave out a negative number when encoding, and reject one when decoding
//	known=EXPR     read the field only if EXPR is true, and otherwise call the function of the option unknown
//	pass=EXPR      the third argument for the field's message; the default is c, or zero in a decoder without c
//	once           reject a second value for a pointer
//	counted        count the elements first, and allocate capacity for all of them
//	bounded        grow the list with wire.Roomy, which rejects a list whose memory is out of proportion to its encoding
//	meter          grow the list with meter.Grow, which counts the memory towards the limit for decoding untrusted bytes
//	as=Name        the message for a struct, if it is not the first message of that type
//	type=T         the type in the .proto file, such as bytes, []uint64 or commit.HandIn; name=N is the name there
//
// The following options delegate a part of the work to handwritten code:
//
//	enc=F, dec=F     the bytes of a value or an element: F(b, x) []byte, F(b) (X, error)
//	get=F            a value or an element: F(f) (X, error)
//	put=F, add=F     the whole field or list: F(b, number, x) []byte, F(x, f) (X, error)
//	write=F, read=F  the field, given the whole message: F(b, number, v) []byte, F(v, f) error; "-" does nothing. If the option
//	                 type is set, the path need not name a Go field
//
// # How it works
//
// Formatc serves the framework's own formats; grainc is the generator for applications. "make generate" runs it. main.go
// finds and loads the packages. schema.go parses the tags and directives of one package into a schema, which is its list of
// messages. From that, codecs.go prints the Go file, and proto.go prints the .proto file.
//
// A message has its Go type (nil if it appears only in the .proto file), its options, and its fields in the order in which they
// are written. A field has its number, its options, and its path from the message's struct. Its typ is the type of one value, and
// isList and isPointer report whether the Go field is a slice of such values, a pointer to one, or both. If the field is the kind
// or the key of a wire.ID, its idExpr is the expression for that ID. field.kind names the encoding: a scalar type of protobuf,
// "array", "time" or "message". schema.line prints a line, and schema.flush returns and clears everything that was printed.
package main
