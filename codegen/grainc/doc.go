// Command grainc generates code for grains: it reads Go interfaces, and writes references, encoders and dispatch.
//
//	//go:generate go tool grainc .
//
// It writes grain_gen.go and grain_gen.lock into each package that it is given, unless they are up to date. The
// output is deterministic. With -check it writes nothing, and fails if the files are stale. It prints what changes on
// the wire and in stored data. It fails on errors; with -strict, on warnings too. It never compiles the Go file that it
// writes: a package is complete without it.
//
// Generated code follows the build constraints of what it names. If an implementation is in a file with //go:build !js,
// so is grain_gen.go, and grain_gen.2.go has the rest for js. A package may use four different constraints for such
// declarations. A name that a file of another build declares too counts as declared in all builds.
//
// # What it reads
//
//   - An interface X that embeds grains.Keyed[K], itself or through another interface, is a grain interface. Its
//     methods take a context first and return an error last, with at most one value before it, or an iter.Seq2[T,
//     error] alone, a stream. Methods of embedded interfaces belong to it, with the comments above them, wherever
//     those interfaces are declared.
//   - A grain interface may embed the server interface of a gRPC service, with unary and server-streaming methods. See
//     package grains/grpcgrain.
//   - A struct that embeds grains.Implements[X] implements X, which may be another package's. Its fields
//     of type grains.State[T] are its durable state, and those of type txn.State[T] its transactional state. If there is
//     a function newUser for the struct user, it makes the grain, and its parameters become those of Grains: one for
//     each name and type. If several grains have constructors, Grains orders the parameters by where each grain's struct
//     is declared: by file name, then by line. Parameters with the same name are merged.
//   - An interface L that embeds grains.Observer is an observer interface. Its methods take a context first and return
//     nothing.
//   - A struct with //crdt:lattice directly above it is a lattice. Its fields must be lattices: types of package
//     crdt, other marked structs, or types of your own. A type T of your own needs the methods of crdt.Lattice[*T],
//     Append(b []byte) []byte, and beside it func DecodeT(b []byte) (*T, error). To be a part of another lattice, it
//     also needs Effect(m *crdt.Minter, own *T) (*T, error) of crdt.Operation, which returns the receiver if the
//     deltas of T need no identity.
//   - Package-level variables of type variable.Var, variable.Family, flow.Node and dataflow.Rule.
//   - Package-level rooms: presence.Of and presence.By. Their value is a struct that does not contain itself.
//   - Package-level stores of files: files.Of and files.By.
//   - Package-level sagas and signals: txn.Saga and txn.Signal. See Sagas below.
//   - Exported errors of a package with grain interfaces or sagas: variables Err… of type error, and structs that
//     are errors, by value or by pointer.
//
// # What it writes
//
//	func GetX(c grains.Caller, key K) X        a typed reference; it makes no call
//	func ParseX(c grains.Caller, text string) (X, error)
//	                                           the reference that prints as text: "wine.User/alice"
//	func SetXF(ctx context.Context, x X, s grains.Schedule) error
//	                                           has the method F, with //grain:reminder, called by a schedule
//	func ClearXF(ctx context.Context, x X) error
//	                                           ends that
//	func (u *user) Key() K                     the typed key of an implementation
//	func Grains(mail Mailer) []grains.Kind     all that a silo hosts: Shared, grains, processes
//	func Shared() []grains.Kind                variables, operators and sagas, for clients
//	func GrainSchema() *wire.Schema            the table of what is stored and sent; Grains calls it,
//	                                           and so does Shared if the package imports grains/query
//	func XMethods() []wire.Handler             for implementations in other packages
//	func XRefType() *wire.RefType[X]           for packages that pass references to X on
//	func NewS() *S                             an empty struct of lattices, whose fields are not nil
//	func DecodeS(b []byte) (*S, error)         reads one
//	type LRef, with the methods of L             a reference to an observer, to be sent and stored
//	func ObserveL(c grains.Caller, o L) (LRef, func(), error)
//	                                           gives o one, until the function is called
//	func (s *S) Join(delta *S) *S …            the methods of crdt.Lattice, Operation and Observer, Append,
//	                                           EncodedSize, and, unless they are there, String and MarshalJSON
//
// and, unexported: the stub xRef; a wire.Interface for each interface, a wire.Method or a wire.StreamMethod for each
// method; encoders append…, decode…, clone… and codec… for each type that travels or is stored; layoutS, which makes
// each method of a lattice one line; errorTable. Compile-time assertions tie the file to the package (stub and
// implementation fit the interface) and to the module (a constant of package wire, whose name says what to do when it
// is missing).
//
// The package may use GetX, ParseX, SetXF, ClearXF, Key, Grains, Shared, GrainSchema, NewS, DecodeS and the methods of S even before the first run
// has written them. It must not use any other name of the generated file. A mutator of a struct of lattices changes a
// field, and puts the field's delta into an otherwise empty struct, as Tag does here. An empty delta has the same
// effect as nil.
//
//	func (s *S) Tag(as *crdt.Minter, tag string) *S { return &S{Tags: s.Tags.Add(as, tag)} }
//
//	err := Notes.At(c, key).Mutate(ctx, func(s *S, as *crdt.Minter) (*S, error) { return s.Tag(as, "new"), nil })
//
// The name of a kind is package.Interface. In a command, the last element of its path takes the place of the package.
// If you rename either, keep the kind with //grain:kind.
//
// # Sagas
//
// The lock file keeps the steps and loops of each version of a saga, so adding, removing or retargeting a BackTo requires a
// new Version, as any other change of the steps does. A step of txn.Children has the name of its child saga, unless it is
// Named. grainc cannot read a step that a function returns, or the name of a child saga in another module. Such a version
// is not locked, but silos still compare it with that of each run. A version with a step that adds options to a variable, such
// as payStep.Pivot(), enters the lock file only if it has a loop or children. Silos check the options of steps when they start.
//
// txn.Ref declares nothing, wherever it stands. Neither does a variable of type txn.SagaOf without an initializer, to which
// an init function can assign a declared saga.
//
// Grains has one parameter for each type with which a package of sagas calls txn.Dependency. These parameters follow those
// of constructors, are named after their types (client for *http.Client), and are sorted by name. A constructor's parameter
// with the same name and type serves for both. Shared takes none. If a step from another package needs a dependency, name
// its type in the package of the saga:
//
//	var _ = txn.Dependency[*http.Client]
//
// # Types
//
// Values are encoded as protobuf fields, without zero values, and with maps sorted by encoded key. These types can be
// encoded: booleans, signed integers (zigzag), unsigned integers, floats (fixed), strings, []byte, [N]byte,
// time.Time, time.Duration, error, types made of these, slices (numbers packed), arrays, maps, pointers, structs with
// exported fields (of other packages and instances of generic ones too), recursive types, and pointers to protobuf
// messages. Arguments, results, iterators and states can also contain references to grains, which are values of grain
// interfaces. A reference travels as its key, and with its kind if it is passed as an interface that it embeds.
// Calls through a received reference are made as the receiver. References
// of one caller to one grain are equal. An empty slice or map arrives as nil, on a local call too. A nil pointer
// differs from a pointer to a zero value. A time arrives in UTC and without its monotonic reading, on a local call only with
// location transparency. An error inside a value travels as its text and its locked number. If an error struct itself
// contains errors, only its text travels. Values that contain themselves cannot be encoded: encoding one fails with an ErrTooLarge.
//
// A type that cannot be encoded in these ways encodes itself, if it declares MarshalText and UnmarshalText, or else
// MarshalBinary and UnmarshalBinary. Examples are big.Int, big.Rat, netip.Addr, url.URL and decimal types. Promoted methods do not
// count. A type that can be encoded otherwise keeps that encoding, whatever methods it has.
//
//   - On the wire, in JSON and in TypeScript, the value is a string, or bytes for the binary pair. What the methods leave out,
//     such as a decimal's trailing zeros, is lost on a local call too, because values are copied through the methods.
//   - An empty encoding stands for the zero value, and the type is not asked to read it. JSON shows it for a field that was
//     added after the value was stored, and for a zero value that the methods cannot write or read.
//   - The lock file has the type's name, and which pair encodes it. If either changes, so does the type. //grain:was renames a
//     type of your own. grainc cannot see whether a new version of the methods reads what the old one wrote.
//   - If marshalling fails, or the type cannot read what it has written, the call fails: with ErrNotExecuted for an argument. In a
//     state it is a panic of the method, and nothing is stored. The JSON API answers a text that the type refuses with status 400.
//   - The methods get the bytes of untrusted callers. If a number type writes 1e3 as 1000, its exponents are limited to three digits.
//     No other limit applies to what the methods allocate. If other short texts are expensive, take a string and check it first.
//
// Decoders can be given hostile bytes. Errors name the field and the offset. Unknown fields are skipped, or kept and
// written back if the struct has a grains.Unknown. A recursive type ends at a depth of 1,000. The memory that is
// allocated is in proportion to the input and to the size of the elements. Types that hold nothing mutable are not
// copied on a local call; others have a clone….
//
// # Numbers
//
// grain_gen.lock holds the numbers of methods, struct fields, states and errors, with the form of each. It also has all
// else that is stored: kinds, variables, streams, subscriptions, views, processes and sagas. Keep it under version
// control. A number is never used for anything else; what was removed stays as a retired line. This comment, directly
// above a method, field, type or error, keeps the number over a rename. You can remove it once the lock file has the
// new name:
//
//	//grain:was Old
//
// Renames are made all at once, so in a chain (B was A, and C was B) each keeps its own number. Swapping two names
// takes two steps, through a third name.
//
// Fields of lattices have numbers too, from 2 on. They may be added and renamed, but not removed: move the variable
// instead. A replica keeps and passes on the fields that it does not know. Atomic blocks and devices can change a new
// field once all silos have it.
//
// A Go type may change as long as its encoding does not (string to UserID, int32 to int64). A change that would misread,
// narrow or orphan what was sent or stored is refused, unless //grain:migrate or //grain:dropped says what becomes of
// it. docs/changing.md has the table of all changes. The lock file also has the directives of the methods, and grainc
// prints what has changed in them.
//
// The lock file also has the lineage of each interface: the fingerprint that the interface had when its first numbers
// were given. Callers and silos whose interfaces have the same lineage can talk, whatever has been added to either. A
// new lock file starts a new lineage, and different lineages refuse each other. The fingerprint is a hash of the
// methods: their numbers, names and traits, and the encoding of what they take and return. The order, the comments
// and the names of Go types are not part of it.
//
// # Location transparency
//
// This line in the lock file makes local calls behave like remote calls:
//
//	location transparent
//
// It applies to the grains whose interfaces the package declares, wherever they are implemented or called. With it:
//
//   - Times arrive in UTC and without a monotonic reading. The package's own txn.State fields and variables also give them so
//     at once, and not only after they have been loaded again.
//   - A grain does not see the values that its caller has set with context.WithValue. Use a grains.Value.
//   - Arguments, a result or an iterator's element whose encoding exceeds Config.MaxMessage fail with ErrTooLarge.
//   - A method's error arrives as a copy. It matches each sentinel in the original's chain, by type and text, and the exported
//     error structs of all grain packages. For that, each such struct gets a method GrainErrorTable, whatever the setting.
//   - An idempotent method that continues after a writing transaction is run again by a retry from outside, as it is by a grain's.
//     Each of its transactions may then commit twice. Without the setting, such a retry fails with txn.ErrReplyLost.
//
// grainc writes the line into each new lock file. A program that has only run on one silo may rely on the differences, so an
// existing lock file gets the line as a comment, and grainc prints a note once. Neither makes -check or -strict fail. The setting
// changes no fingerprint and nothing that is stored, so you can add or remove it in a rolling upgrade.
//
// # Changes
//
// These rules add to the table in docs/changing.md.
//
//   - The arguments and results of a method change like those of a stored call. If the method is not stored, a field
//     may go without a directive. A method that was once durable or a reminder counts as a stored call for good.
//   - If a method is not stored, -accept shop.Cart.Add allows any other signature, once. The method gets a new number, so
//     calls in Go between an old build and a new one fail with ErrNoSuchMethod. JSON finds a method by its name. Such a call
//     is refused if its arguments no longer fit, and otherwise gets the new result. With -proto, -accept has no effect,
//     because gRPC would misread the arguments.
//   - A wider integer is safe while its values fit the old one. The integer of a MaxRegister or a MinRegister cannot be
//     widened.
//   - A subscribed method is renamed with //grain:was, and removed with //grain:dropped.
//   - A process has its records under its name in quotes, so it keeps that name until it is dropped.
//   - grainc cannot see a change of meaning, such as two fields of one type that swap names. It does not look into
//     protobuf messages, or into lattices with an encoding of their own.
//   - The Go package of a protobuf message may move. The lock file records the protobuf name of each message for that, so run
//     grainc once before the move if an earlier release wrote the file.
//   - A struct of your module that gains a field does not compile until grainc has run again.
//
// Migrations can follow each other, one for each version. The old and the new type must differ in more than their Go
// names. If a migration panics, loading that value fails. While it has a way back, each value takes about twice the
// bytes. Events that are a string or a []byte are stored as they are, and cannot be migrated. The values of a variable
// are never rewritten, so its migrations and their ways back stay for good.
//
// # Directives
//
// Comments directly above what they are about, without a space after the slashes:
//
//	//grain:readonly     a method that changes nothing: several run side by side, and a call whose fate is
//	                     unknown is made again
//	//grain:reentrant    a method, or all of an interface: while it waits for a call that it makes, other
//	                     calls of its grain run
//	//grain:oneway       a method that nobody waits for; it returns an error alone, which says whether the
//	                     call was sent
//	//grain:ordered      a one-way method whose calls run in order; its caller waits until the grain's silo
//	                     has queued the call
//	//grain:idempotent   a method that does twice what it does once: a call whose fate is unknown is made
//	                     again
//	//grain:durable      a method whose calls are stored, and made until they succeed; inside an atomic block
//	                     they are made if that commits
//	//grain:reminder     a method that silos call by a schedule
//	//grain:subscribe V  a method of an implementation: silos call it with the events of the stream that the
//	                     variable V declares
//	//grain:pipelined    a method of an implementation that is one atomic block: it returns without taking back the
//	                     turn that it gives up while the transaction waits; see "Busy grains" in package txn
//	//grain:timeout 2h   a durable, reminder or subscribed method: its context ends so long after its turn began
//	//grain:tries 5      such a method: after so many failed tries its work becomes a dead letter
//	//grain:version 2    a grain interface, for people: errors about interfaces that cannot talk name it
//	//grain:kind a.User  a grain interface: the name of its kind in the cluster, in place of package and
//	                     interface. Another name means other grains: give it before the first is stored
//	//grain:grpc         a grain interface: the errors of its methods keep their gRPC status, as they do if it
//	                     embeds a gRPC service
//	//grain:protojson    anywhere: the package's protobuf messages appear as their standard JSON, and not as base64
//	//grain:idle 5m      an implementation: for how long its grains are kept without calls, a second or more;
//	                     else it is as long as the silo's Config says
//	//grain:worker 8     an implementation: each silo runs the calls that are made there, or arrive there, on up
//	                     to so many activations of each key. Without a number it is GOMAXPROCS, and at least 8
//	//grain:place label=gpu  an implementation: its grains are on silos with that label; label=zone=eu asks for one
//	                     value of it
//	//grain:place ledger  an implementation: its grains are on the silo that leads the ledger of their states
//	//grain:place local  an implementation: the first call of a grain puts it on the caller's silo
//	//grain:place least-loaded=3  an implementation: the first call puts it on the least loaded of 3 silos (default 2)
//	//grain:group Tenant an implementation: grains with the same value in that field of their keys share a silo and
//	                     a ledger, whatever their kinds; //grain:group key for a key that is no struct
//	//grain:indexed      a txn.State or grains.State of an implementation, or fields of its struct: see Indexes
//	//grain:expire 30d   a txn.State or grains.State: silos delete its value so long after its last write
//	//grain:was Old      what was called Old
//	//grain:migrate      a function from a stored type's earlier version to its next; //grain:migrate back above
//	                     the opposite has each value written in both
//	//grain:dropped variable taps  anywhere: the stored data of this field, state, method, subscription, kind,
//	                     variable, stream, process, saga, signal, store of files or version is no longer needed
//	//crdt:lattice       a struct of lattices
//
// # Other languages
//
// With -ts FILE it also writes types and references in TypeScript, and with -openapi FILE an OpenAPI document. Both describe
// what Silo.API serves of all packages that are named. -serve LIST limits them. docs/http.md has the form of each type.
//
// Name several packages to get one file for all. If two declare the same name, the newer declaration gets its package as a
// prefix: ShopUser. Both files list the Go declaration of each name, and grainc keeps those names, so keep the files under
// version control. Without the previous file, the packages get their names in the order of their paths.
// A string type with exported constants becomes a union of their values. Its fields and parameters still accept any string.
// The dashboard's forms offer such constants too, and those of integer types. So generate again after adding one.
// With -serve, a saga or a stream is described whole. With -check, grainc fails if one of these files is stale. The TypeScript
// has your doc comments.
//
// The OpenAPI document has an operation for each method, variable, view, stream and saga, but not the WebSocket or calls by
// GET. Its version is a hash of its content, and Silo.API does not serve it. All fields of a struct are required, because
// answers have them all. OpenAPI 3.1 cannot describe single server-sent events, so iterators and streams have the schema of an
// event's data in x-data-schema. "npx openapi-typescript openapi.json -o paths.ts" makes a client from it. "make test-web"
// validates the document, makes each of its operations against a silo, and runs the clients in
// integration/internal/web/clients.
//
// A package that uses the name GrainSchema itself gets grainSchema. Rename yours before you use that package offline, or serve
// its interfaces from another package.
//
// In JSON, a field or a parameter has its Go name in lower camel case: HTTPPort is httpPort. The lock file keeps these names,
// so that clients survive a change in Go:
//
//   - If you rename a field, an error or an observer with //grain:was, rename a parameter, or remove a tag, the name stays. To
//     change that of a parameter or an error, edit the note "json" in the lock file.
//   - If you rename a method with //grain:was, both names work.
//   - If you add or change a tag, the name changes. grainc warns, and fails with -strict.
//   - If parameters change positions, their names go with them, also after a rename. grainc warns, because arrays, gRPC and
//     other builds pass arguments by position.
//   - If you rename two parameters of one type at once, the names stay in their positions. grainc warns, because it cannot tell
//     that from a swap.
//   - If you migrate an event, a signal or a saga's data, each silo speaks the version of its own build, and converts as Go
//     code does.
//   - If you add a field, old clients leave it zero, and old silos refuse it. A field whose name is taken gets a number: name2.
//   - If you remove a field, requests that still have it are refused.
//
// With //grain:protojson, the protobuf messages in a package's calls, events, sagas and errors have their standard JSON. The
// directive changes nothing that is stored or sent between silos, but it breaks clients that expect base64. TypeScript gets that
// JSON unconverted: a 64-bit integer, a Timestamp and bytes are strings, and a field with its default value is absent. An unknown
// field is refused in a request, and left out of a response. null is a nil pointer, also for a google.protobuf.Value. A message that
// has no JSON, such as an Any of a type that the silo does not link, gives an error. Exports of stored data keep base64, which
// loses nothing.
//
// With -proto FILE it also writes FILE, a description of a package's interfaces that protoc takes: a service for
// each interface, whose methods have requests, responses and streams of responses, and the messages that the
// encoders read and write, with the same numbers. Numbers that are retired are reserved.
//
//	//go:generate go tool grainc -proto wine.proto .
//
// Package cluster/grpcapi serves that file by gRPC and Connect. Without it, a program in another language calls a grain as follows:
//
//   - It opens a TCP connection to a silo, with TLS where the silos have it, and shakes hands as a client
//     (actor/handshake.go): it sends "martinelli", the bytes 2 (the version), 0 (calls) and 0 (a client), and 16
//     random bytes. It reads 18 bytes, of which the first is 1 if the client is accepted. It sends 32 bytes of proof,
//     which may be any bytes for a client, and reads 33 bytes.
//   - From then on it sends frames. Each is the byte 6, four zeros, the length in four bytes (big-endian), and a
//     message Envelope (actor/envelope.proto). It answers a ping, the byte 4, with the byte 5. Its first Envelope is
//     a KIND_HELLO. A call is a KIND_REQUEST for service 5, whose payload is a CallRequest (cluster/link): the kind
//     and the key of the grain, the number of the method and, as args, the method's request. If the only argument is
//     a struct, it is the request itself. Otherwise the arguments are the fields of the request, in their order from
//     1 on.
//   - For the answer, the silo opens a connection in the same way, to the address that the call gave as its sender.
//     The answer is a KIND_REPLY with the same id, and a CallReply in it. Status 1 comes with a result, the method's
//     response. Status 2 comes with an error, the message Error, whose field known says which error of the package it
//     is, by the numbers that the description lists. Status 5 says that nobody knows whether the method has run.
//     Status 9 (its reply was not kept) and 10 (its result is too large to send) say that it has run. After any other
//     status it has not run. Status 3 names the silo that has the grain now: send the call there again.
//   - A key is text: a string as it is, an int64 in decimal, 16 bytes in lower-case hex, a struct as its fields
//     joined by commas, where a comma or a backslash inside of a string has a backslash before it.
//
// Strings must be UTF-8, also those that Go sends: other languages cannot read them otherwise.
//
// # Graphs
//
// Functions of operators must be function literals or declared functions, and use no variables of the module: neither
// directly nor in what they call. These functions and all that they call are hashed into the operator's code, with the
// constants, types and field numbers that they use, so that views made by different code are never mixed. Comments,
// layout and the names that the module has chosen are not part of it. Names count only where the functions can see them:
// those of methods that are called through interfaces, and those of types that are passed to reflection, to encoders, or
// to the verbs %T, %+v and %#v. Code of other modules is not part of the hash. Inputs are
// package-level nodes, or flow.From and flow.Each in place.
//
// # Indexes
//
// If the state details of the grain Order has //grain:indexed, grainc writes the source OrderDetailsIndex and the type of
// its elements, OrderDetailsRow. A row has the grain's Key and each marked field, or Value if the state itself is marked. A
// time.Time becomes its UnixMicro. A struct with marked fields must be declared in the package of the implementation.
//
// # What it refuses
//
// It reports all errors at once, as file:line:col, each with the fix.
//
//	a method without context first or error last,    add them
//	  with several results, variadic, unexported     one struct; a slice; export it
//	a stream without errors, with other results,     iter.Seq2[T, error], alone
//	  that is no result, or by another name
//	a client-streaming or bidirectional gRPC method, declare the other methods, with //grain:grpc;
//	  or a service without its Unimplemented struct    embed that struct
//	an observer interface whose methods return       remove them; two interfaces; another name
//	  something or lack a context, that is generic,
//	  or a grain interface too
//	a channel, function, interface, any, complex     a stream; data: a struct; a call; two floats
//	  number, uintptr, unsafe.Pointer
//	a grain reference in an error, a variable, a     its key, and GetX there
//	  graph, a stream's event, a saga or the key of
//	  a map, or of an interface without a name
//	a type that encodes itself in a variable, a      a string with its text; a struct around it;
//	  view, an index, a room or the key of a map,      a big.Rat or a decimal type
//	  or as a whole event; a big.Float
//	a struct with unexported fields, a lock,         export them, or leave it out; a protobuf
//	  a protobuf message by value                    message by pointer
//	grains.Unknown that is no field of a struct, or  embed one
//	  that is there twice
//	a struct without a name                          declare a type
//	a type of another package that is not exported   export it, or one of your own
//	a float, pointer, interface, channel, slice or   an integer, the value, a struct, a string,
//	  time.Time in an element of a set, or in the    nanoseconds; a Map with such values
//	  key of a map or a view
//	an error or a protobuf message in a variable's   a string, a struct
//	  value or a view
//	a key that is no string, int64, [16]byte, type   one of these
//	  made of one, or struct of them
//	keys of two types in one interface               one
//	a generic grain interface or implementation      one for each instance
//	GetX of an interface without grains.Keyed        embed it
//	two implementations of one interface             another package
//	grains.Implements of what is no grain interface, embed grains.Keyed there; export it;
//	  or is not exported, or of a pointer to it      the interface
//	grains.Implements as a pointer or a named field  embed it by value
//	an implementation that lacks a method            its signature is printed
//	OnActivate or OnDeactivate that no silo would    its signature is printed
//	  call (another signature, another spelling), or
//	  with a receiver that is a copy
//	HandOver or TakeOver that no silo would call,    its signature is printed
//	  or one without the other
//	a method Key, or a field, of an implementation,  another name
//	  or a method Key of a grain interface
//	a txn.State inside of another type, or embedded, a named field of the grain itself
//	  and likewise a grains.State
//	a constructor that returns an error, or is       OnActivate(ctx) error; parameters
//	  variadic or generic
//	parameters of constructors with one name and     rename one
//	  two types, or without a name
//	a variable, node or rule that is blank, without  a direct call with a constant name
//	  a name, named twice, or not declared directly
//	a store of files whose key is no key, or whose   a key and a name as for a stream; declare
//	  name is not allowed, or not declared directly  it in one expression
//	a room whose value is no struct or contains      a struct of plain data; a name as for a
//	  itself, or with a name that is not allowed     stream
//	flow.All that is not at the input of a count,    write it there
//	  sum or average
//	an inner node without a variable                 a package-level variable
//	a function of a graph that captures              a constant, a function, or data
//	a changed type of a locked field, method, state  add another; //grain:was above a type that has
//	  or error                                       another name, where that is all
//	a changed key of a grain interface, a variable   another one
//	  or a stream, or its fields in another order
//	a changed type of a variable or a stream         dataflow.Move; //grain:migrate
//	an integer with fewer bits                       keep the width
//	arguments of a durable method in another order   keep the order
//	another kind for grains that store anything      //grain:kind
//	something stored that is no longer declared      //grain:was, or //grain:dropped
//	a migration of a variable without a way back,    //grain:migrate back; keep it
//	  or one that is gone
//	a migration that would never run                 //grain:was above the old type
//	an old name that is not locked, that something   the right one, or none; a third name in between
//	  has still, that two say they had, or that
//	  changes places
//	//grain: or //crdt: with an unknown word, with   the nearest word, or how it is written
//	  spaces, capitals or more words, twice, or out
//	  of place
//	//grain:reminder above a method that silos       its signature is printed
//	  could not call
//	//grain:durable with a result, a stream or       remove one
//	  another directive of that kind
//	//grain:timeout or //grain:tries above another   a context's deadline; a duration, a number
//	  method, or with a value that is none
//	//grain:oneway with a result, a stream,          remove one
//	  //grain:readonly or //grain:idempotent
//	//grain:ordered with a result, in a worker, or   remove one
//	  with another directive of a method
//	//grain:pipelined above a method that is more    remove it
//	  than one atomic block, or in a grain with
//	  other fields than txn.State
//	//grain:worker above an implementation that      another grain for what it saves
//	  saves something, or has a stream or a reminder
//	//grain:place with an unknown word, or above a   ledger, local, least-loaded or label=gpu; remove one
//	  //grain:worker
//	//grain:group with what is no field of the key,  a field, or key for all of it; another interface
//	  beside another placement, or changed
//	//grain:subscribe with what is no stream, one    the variable of a stream with the grain's keys;
//	  with other keys, or a method that does not fit   its signature is printed
//	//grain:indexed above what cannot be an element  other fields; another name
//	  of a set, or is called Key
//	a stream's name that cannot be in a subject      letters, digits, hyphens and underscores
//	other steps in a version of a saga than before   a new Version, with Finishes or Moves
//	other loops in a version of a saga than before   the same
//	a step that is a function literal                Named
//	txn.Ref with another data type than its saga's   that type
//	a saga that is made after its variable           an initializer, and txn.Ref in the steps
//	txn.Dependency of a type parameter, or of a      a concrete type that is declared at package level
//	  type that a function declares
//	a version that is no number from 1 on, a time    one
//	  that is none, or under a second
//	//crdt:lattice above what is no struct, is       a struct of lattices
//	  generic, or has no fields
//	a field of a lattice that is no lattice, has no  the type that serves; another name
//	  name or that of a method, or is gone
//	a tag crdt:"…" on a field of a lattice           remove it: numbers are in the lock file
//	a lattice that contains itself                   keys, and a family of variables
//	a lattice of one's own without a method or a     its signature is printed
//	  decoder, or inside of another without Effect
//	a method by hand that is written for the struct  remove it
//	a name of the package that grainc declares too   rename it
//	a name of the generated file that is for         do without it
//	  generated code alone
//	variable.Replicas of less than 1                 1 or more, or variable.Everywhere
//	variable.Global on a bounded counter, or on a    a variable in each region; a method Effect
//	  lattice without Effect
//	an invariant or a trigger of a global variable,  act or write in a grain
//	  or a process, bind or move that writes one
//	a variable that becomes global, or ceases to be  keep the declaration, and add a new variable
//	variable.MergeFields on what is no map of        a struct; fields that are added or renamed;
//	  structs, or with a migration                     dataflow.Move
//	a map that gains or loses variable.MergeFields   a new variable, and dataflow.Move
//	what the compiler refuses, in a package with     what it says
//	  grains
//
// # What it warns of
//
//	a context from outside of an atomic block that   the context that the block's function is given
//	  is passed on inside of it
//	a readonly method that updates a txn.State,      take the directive off, or only read
//	  saves a grains.State or writes a variable
//	a goroutine that makes calls with the context of grains.Parallel. This fails -strict only in a
//	  a reentrant method or timer                      package with location transparency
//	a Timeout on txn.Children, which does not limit  the Timeout of their saga, or of the parent's.
//	  the children                                     As above for -strict
//	the Round of a signal in a saga that never       pass the round on in the run's data. As above
//	  awaits that signal                               for -strict
//	a function of grains.Parallel that uses a field  a local copy; set the field afterwards
//	  of the grain
//	a sum, count, average or fold after a Map,       flow.All around its input to count every
//	  FlatMap, Union, list or text                     contribution, else flow.Once
//	a key of a Join that points into the function's  the value that it points to
//	  argument, or to anything else that it creates
//	a variable in builds that lack its migration,    move the migration into the variable's file
//	  as when that is in a //go:build !js file
//	an Await with a Timeout after a pivot, which     Else or PauseOnFailure
//	  waits without limit
//	Key or GrainID in a constructor                  use it in OnActivate
//	an exported constructor of an implementation     write the one that is called, newX
//	  that has no other
//	another kind for grains that store nothing       //grain:kind, if builds that run are to find them
//	another name in JSON for a field                 the old name in its tag
//	parameters that have changed places, or several  keep the order; rename one at a time
//	  with new names
//	a lock file that is gone, beside a grain_gen.go  restore it
//	  with numbers
package main

// For maintainers. main.go reads the flags, prints the problems and writes the files. generate.go takes each package
// through these packages of codegen/internal, in this order:
//
//   - load type-checks it, with a stub in place of the generated file.
//   - check reads it into a model, and compares that with the lock file, which package lock parses and prints.
//   - emit makes the Go files and the .proto file. client makes the TypeScript and the OpenAPI document.
//
// The tables of what grainc refuses and warns of are parsed by table_test.go: each row needs a test package that shows it.
//
// Terms: a lattice is a CRDT type. A node is an operator of a dataflow graph. A rule is a dataflow.Rule, such as a process
// or a trigger. The traits of a method are what its directives say. The way back of a migration is the opposite function.
