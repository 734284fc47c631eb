// Command grainc generates code for grains: it reads Go interfaces, and writes references, encoders and dispatch.
//
//	//go:generate go tool grainc .
//
// It writes grain_gen.go and grain_gen.lock into each package that it is given, unless they are up to date. The output is
// deterministic. With -check it writes nothing, and fails if the files are stale. It prints any changes to the wire format and to
// stored data. It fails on errors; with -strict, on warnings too. It never compiles the Go file that it writes: a package is
// complete without it.
//
// Generated code follows the build constraints of the declarations that it refers to. If an implementation is in a file with
// //go:build !js, grain_gen.go gets the same constraint, and grain_gen.2.go has the remaining code for js. A package may use four
// different constraints for such declarations. A name that is also declared in a file of another build counts as declared in all
// builds.
//
// # What it reads
//
//   - An interface X that embeds grains.Keyed[K], directly or through another interface, is a grain interface. Its methods take a
//     context first. They return either an error, with at most one value before it, or only an iter.Seq2[T, error], which is
//     called a stream. Methods of embedded interfaces belong to it, with the comments above them, wherever those interfaces are
//     declared.
//   - A grain interface may embed the server interface of a gRPC service, with unary and server-streaming methods. See package
//     grains/grpcgrain.
//   - A struct that embeds grains.Implements[X] implements X, which may be declared in another package. Its fields of type
//     grains.State[T] are its durable state, and those of type txn.State[T] are its transactional state. If there is a function
//     newUser for the struct user, it is the grain's constructor, and its parameters become parameters of Grains: one for each
//     name and type. If several grains have constructors, Grains orders the parameters by where each grain's struct is declared:
//     by file name, then by line. Parameters with the same name are merged.
//   - An interface L that embeds grains.Observer is an observer interface. Its methods take a context first and return nothing.
//   - A struct with //crdt:lattice directly above it is a lattice. Its fields must be lattices: types of package crdt, other
//     marked structs, or types of your own. A type T of your own needs the methods of crdt.Lattice[*T], Append(b []byte) []byte,
//     and a function DecodeT(b []byte) (*T, error) beside it. To be part of another lattice, it also needs Effect(m *crdt.Minter,
//     own *T) (*T, error) of crdt.Operation, which returns the receiver if the deltas of T need no replica id.
//   - Package-level variables of type variable.Var, variable.Family, flow.Node and dataflow.Rule.
//   - Package-level presence rooms: presence.Of and presence.By. Their value is a struct that does not contain itself.
//   - Package-level file stores: files.Of and files.By.
//   - Package-level sagas and signals: txn.Saga and txn.Signal. See Sagas below.
//   - Exported errors of a package with grain interfaces or sagas: variables Err… of type error, and structs that implement
//     error, by value or by pointer.
//
// # What it writes
//
//	func GetX(c grains.Caller, key K) X        returns a typed reference, without making a call
//	func ParseX(c grains.Caller, text string) (X, error)
//	                                           parses the printed form of a reference: "wine.User/alice"
//	func SetXF(ctx context.Context, x X, s grains.Schedule) error
//	                                           schedules calls of the method F, which has //grain:reminder
//	func ClearXF(ctx context.Context, x X) error
//	                                           cancels that schedule
//	func (u *user) Key() K                     the typed key of an implementation
//	func Grains(mail Mailer) []grains.Kind     everything that a silo hosts: Shared, grains, processes
//	func Shared() []grains.Kind                variables, operators and sagas, for clients
//	func GrainSchema() *wire.Schema            the schema of the data that is stored and sent; Grains calls it,
//	                                           and so does Shared if the package imports grains/query
//	func XMethods() []wire.Handler             for implementations in other packages
//	func XRefType() *wire.RefType[X]           for packages that pass on references to X
//	func NewS() *S                             an empty struct of lattices, whose fields are not nil
//	func DecodeS(b []byte) (*S, error)         decodes such a struct
//	type LRef, with the methods of L           a reference to an observer, which can be sent and stored
//	func ObserveL(c grains.Caller, o L) (LRef, func(), error)
//	                                           returns a reference to o, valid until the returned function is called
//	func (s *S) Join(delta *S) *S …            the methods of crdt.Lattice, Operation and Observer, Append,
//	                                           EncodedSize, and String and MarshalJSON unless S declares them
//
// It also writes unexported declarations: the stub xRef; a wire.Interface for each interface; a wire.Method or a
// wire.StreamMethod for each method; the encoders append…, decode…, clone… and codec… for each type that is sent or stored;
// layoutS, which reduces each method of a lattice to one line; and errorTable. Compile-time assertions tie the file to the
// package (the stub and the implementation must satisfy the interface) and to the module (through a constant of package wire,
// whose name explains what to do if it is missing).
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
// The lock file records the steps and loops of each version of a saga, so adding, removing or retargeting a BackTo requires a new
// Version, as any other change to the steps does. A step of txn.Children has the name of its child saga, unless it is Named.
// grainc cannot analyse a step that a function returns, or the name of a child saga in another module. Such a version is not
// locked, but silos still compare it with the version of each run. A version with a step that adds options to a variable, such as
// payStep.Pivot(), enters the lock file only if it has a loop or children. Silos check the options of steps when they start.
//
// txn.Ref declares nothing, wherever it appears. Neither does a variable of type txn.SagaOf without an initializer, to which an
// init function can assign a declared saga.
//
// Grains has one parameter for each type with which a package of sagas calls txn.Dependency. These parameters follow those of
// constructors, are named after their types (client for *http.Client), and are sorted by name. A constructor's parameter with the
// same name and type serves both purposes. Shared takes none. If a step from another package needs a dependency, name its type in
// the package of the saga:
//
//	var _ = txn.Dependency[*http.Client]
//
// # Types
//
// Values are encoded as protobuf fields, without zero values, and with maps sorted by encoded key. These types can be encoded:
// booleans, signed integers (zigzag), unsigned integers, floats (fixed), strings, []byte, [N]byte, time.Time, time.Duration,
// error, types made of these, slices (numbers packed), arrays, maps, pointers, structs with exported fields (of other packages
// and instances of generic ones too), recursive types, and pointers to protobuf messages. Arguments, results, iterators and
// states can also contain references to grains, which are values of grain interfaces. A reference is sent as its key, and with
// its kind if it is passed as an interface that it embeds. Calls through a received reference are made as the receiver.
// References of one caller to one grain are equal. An empty slice or map arrives as nil, on a local call too. A nil pointer
// differs from a pointer to a zero value. A time arrives in UTC and without its monotonic reading, but on a local call only with
// location transparency. An error inside a value is sent as its text and its locked number. If an error struct itself contains
// errors, only its text travels. Values that contain themselves cannot be encoded: encoding one fails with an ErrTooLarge.
//
// A type that cannot be encoded in these ways uses its own encoding, if it declares MarshalText and UnmarshalText, or else
// MarshalBinary and UnmarshalBinary. Examples are big.Int, big.Rat, netip.Addr, url.URL and decimal types. Promoted methods do
// not count. A type that grainc can encode keeps grainc's encoding, whatever methods it has.
//
//   - On the wire, in JSON and in TypeScript, the value is a string, or bytes with the binary methods. Anything that the methods
//     omit, such as a decimal's trailing zeros, is lost on a local call too, because values are copied through the methods.
//   - An empty encoding represents the zero value, and is not passed to the unmarshal method. JSON shows it for a field that was
//     added after the value was stored, and for a zero value that the methods cannot write or read.
//   - The lock file records the type's name, and which pair of methods encodes it. A change to either counts as a change of type.
//     //grain:was renames a type of your own. grainc cannot check whether a new version of the methods can read what the old
//     version wrote.
//   - If marshalling fails, or the type cannot read what it has written, the call fails, with ErrNotExecuted in the case of an
//     argument. In a state, such a failure makes the method panic, and nothing is stored. The JSON API responds with status 400
//     to a text that the type rejects.
//   - The methods receive bytes from untrusted callers. If a number type writes 1e3 as 1000, its exponents are limited to three
//     digits. No other limit applies to what the methods allocate. If other short texts are expensive to parse, take a string and
//     validate it first.
//
// Decoders are safe to use on hostile input. Errors name the field and the offset. Unknown fields are skipped, or kept and
// written back if the struct has a grains.Unknown. A recursive type is limited to a depth of 1,000. The allocated memory is
// proportional to the input and to the size of the elements. Types that hold nothing mutable are not copied on a local call;
// other types have a clone… function.
//
// # Numbers
//
// grain_gen.lock holds the numbers of methods, struct fields, states and errors, with the encoding of each. It also lists
// everything else that is stored: kinds, variables, streams, subscriptions, views, processes and sagas. Keep it under version
// control. A number is never reused: a removed declaration stays in the file as a retired line. The following comment, directly
// above a method, field, type or error, preserves the number across a rename. You can remove the comment once the lock file has
// the new name:
//
//	//grain:was Old
//
// Renames are applied simultaneously, so in a chain (B was A, and C was B) each keeps its own number. Swapping two names takes
// two steps, through a third name.
//
// Fields of lattices have numbers too, from 2 on. They may be added and renamed, but not removed: move the variable instead. A
// replica keeps and passes on the fields that it does not know. Transactions and devices can change a new field once all silos
// have it.
//
// A Go type may change as long as its encoding does not (string to UserID, int32 to int64). A change that would misread, narrow
// or orphan data that was sent or stored is refused, unless //grain:migrate or //grain:dropped specifies what happens to that
// data. docs/changing.md has the table of all changes. The lock file also records the directives of the methods, and grainc
// prints any changes to them.
//
// The lock file also records the lineage of each interface: the fingerprint that the interface had when its first numbers were
// assigned. Callers and silos whose interfaces have the same lineage are compatible, whatever has been added to either. A new
// lock file starts a new lineage, and calls between different lineages are refused. The fingerprint is a hash of the methods:
// their numbers, names and traits, and the encoding of their parameters and results. The order of the methods, the comments and
// the names of Go types are not part of it.
//
// # Location transparency
//
// This line in the lock file makes local calls behave like remote calls:
//
//	location transparent
//
// It applies to the grains whose interfaces the package declares, wherever they are implemented or called. With it:
//
//   - Times arrive in UTC and without a monotonic reading. The package's own txn.State fields and variables also return times in
//     that form immediately, and not only after they have been reloaded.
//   - A grain does not see the values that its caller has set with context.WithValue. Use a grains.Value.
//   - Arguments, a result or an iterator's element whose encoding exceeds Config.MaxMessage fail with ErrTooLarge.
//   - A method's error arrives as a copy. It matches each sentinel in the original's chain, by type and text, and the exported
//     error structs of all grain packages. For that purpose, each such struct gets a method GrainErrorTable, whatever the
//     setting.
//   - An idempotent method that continues after a writing transaction is run again by a retry from outside a grain, as it is by a
//     retry from a grain. Each of its transactions may then commit twice. Without the setting, such a retry fails with
//     txn.ErrReplyLost.
//
// grainc writes the line into each new lock file. A program that has only run on one silo may rely on the differences, so an
// existing lock file gets the line as a comment, and grainc prints a note once. Neither makes -check or -strict fail. The setting
// changes no fingerprint and nothing that is stored, so you can add or remove it in a rolling upgrade.
//
// # Changes
//
// These rules add to the table in docs/changing.md.
//
//   - The arguments and results of a method may change like those of a stored call, which is a call of a durable or reminder
//     method. If the method's calls are not stored, a field may be removed without a directive. If a method was once durable or a
//     reminder, its calls permanently count as stored.
//   - If a method's calls are not stored, -accept shop.Cart.Add allows any other signature, once. The method gets a new number,
//     so calls in Go between an old build and a new one fail with ErrNoSuchMethod. The JSON API finds a method by its name. A
//     JSON call is refused if its arguments no longer fit, and otherwise gets the new result. With -proto, -accept has no effect,
//     because gRPC would misread the arguments.
//   - Widening an integer is safe while its values fit the old type. The integer of a MaxRegister or a MinRegister cannot be
//     widened.
//   - A subscribed method is renamed with //grain:was, and removed with //grain:dropped.
//   - A process stores its records under the name in its declaration's string, so it keeps that name until it is dropped.
//   - grainc cannot detect a change of meaning, such as two fields of one type that swap names. It does not look into protobuf
//     messages, or into lattices with an encoding of their own.
//   - The Go package of a protobuf message may move. To allow that, the lock file records the protobuf name of each message, so
//     run grainc once before the move if an earlier release wrote the file.
//   - A struct of your module that gains a field does not compile until grainc has run again.
//
// Migrations can be chained, one for each version. The old and the new type must differ in more than their Go names. If a
// migration panics, loading that value fails. While a migration has a reverse migration (//grain:migrate back), each value takes
// about twice the bytes. Events that are a string or a []byte are stored as they are, and cannot be migrated. The values of a
// variable are never rewritten, so its migrations and their reverse migrations must be kept permanently.
//
// # Directives
//
// A directive is a comment directly above the declaration that it applies to, without a space after the slashes:
//
//	//grain:readonly     a method that changes nothing: several calls run concurrently, and a call whose outcome
//	                     is unknown is retried
//	//grain:reentrant    a method, or all methods of an interface: while it waits for a call that it makes, other
//	                     calls to its grain run
//	//grain:oneway       a method that callers do not wait for; it returns only an error, which reports whether
//	                     the call was sent
//	//grain:ordered      a one-way method whose calls run in order; its caller waits until the grain's silo
//	                     has queued the call
//	//grain:idempotent   a method that has the same effect if it runs twice: a call whose outcome is unknown is
//	                     retried
//	//grain:durable      a method whose calls are stored, and retried until they succeed; inside a transaction
//	                     they are made only if it commits
//	//grain:reminder     a method that silos call on a schedule
//	//grain:subscribe V  a method of an implementation: silos call it with the events of the stream that the
//	                     variable V declares
//	//grain:pipelined    a method of an implementation that is one atomic block: it returns without reacquiring the
//	                     turn that it gives up while the transaction waits; see "Busy grains" in package txn
//	//grain:timeout 2h   a durable, reminder or subscribed method: its context ends this long after its turn began
//	//grain:tries 5      such a method: after this many failed attempts its work becomes a dead letter
//	//grain:version 2    a grain interface: an informational version, shown in errors about incompatible interfaces
//	//grain:kind a.User  a grain interface: the name of its kind in the cluster, instead of package.Interface.
//	                     A different name means different grains, so set it before the first grain is stored
//	//grain:grpc         a grain interface: the errors of its methods keep their gRPC status, as they do if it
//	                     embeds a gRPC service
//	//grain:protojson    anywhere: the package's protobuf messages appear as their standard JSON, and not as base64
//	//grain:idle 5m      an implementation: how long its grains stay in memory without calls, at least a second;
//	                     the default comes from the silo's Config
//	//grain:worker 8     an implementation: each silo runs the calls that are made there, or arrive there, on up
//	                     to this many activations per key. The default is GOMAXPROCS, and at least 8
//	//grain:place label=gpu  an implementation: its grains are on silos with that label; label=zone=eu requires a
//	                     specific value of the label
//	//grain:place ledger  an implementation: its grains are on the silo that leads the ledger of their states
//	//grain:place local  an implementation: the first call to a grain puts it on the caller's silo
//	//grain:place least-loaded=3  an implementation: the first call puts it on the least loaded of 3 silos (default 2)
//	//grain:group Tenant an implementation: grains with the same value in that field of their keys share a silo and
//	                     a ledger, whatever their kinds; use //grain:group key for a key that is not a struct
//	//grain:indexed      a txn.State or grains.State of an implementation, or fields of its struct: see Indexes
//	//grain:expire 30d   a txn.State or grains.State: a TTL; silos delete its value this long after its last write
//	//grain:was Old      a declaration that was renamed from Old
//	//grain:migrate      a function that converts a stored type's earlier version to its next; with
//	                     //grain:migrate back above the reverse function, each value is written in both versions
//	//grain:dropped variable taps  anywhere: the stored data of this field, state, method, subscription, kind,
//	                     variable, stream, process, saga, signal, file store or version is no longer needed
//	//crdt:lattice       a struct of lattices
//
// # Other languages
//
// With -ts FILE it also writes types and references in TypeScript, and with -openapi FILE an OpenAPI document. Both describe what
// Silo.API serves for all the given packages. -serve LIST limits them. docs/http.md has the form of each type.
//
// Name several packages to get one file for all. If two declare the same name, the newer declaration gets its package as a
// prefix: ShopUser. Both files list the Go declaration of each name, and grainc keeps those names, so keep the files under
// version control. Without the previous file, the packages get their names in the order of their paths. A string type with
// exported constants becomes a union of their values. Its fields and parameters still accept any string. The dashboard's forms
// offer such constants too, and those of integer types. So generate again after adding one. With -serve, a saga or a stream is
// described in full. With -check, grainc fails if one of these files is stale. The TypeScript has your doc comments.
//
// The OpenAPI document has an operation for each method, variable, view, stream and saga, but not the WebSocket or calls by GET.
// Its version is a hash of its content, and Silo.API does not serve it. All fields of a struct are required, because responses
// always contain them. OpenAPI 3.1 cannot describe single server-sent events, so iterators and streams have the schema of an
// event's data in x-data-schema. "npx openapi-typescript openapi.json -o paths.ts" generates a client from it. "make test-web"
// validates the document, calls each of its operations against a silo, and runs the clients in integration/internal/web/clients.
//
// A package that uses the name GrainSchema itself gets a generated function named grainSchema instead. Rename yours before you
// use that package offline, or serve its interfaces from another package.
//
// In JSON, a field or a parameter has its Go name in lower camel case: HTTPPort is httpPort. The lock file keeps these names,
// so that clients survive a change in Go:
//
//   - If you rename a field, an error or an observer with //grain:was, rename a parameter, or remove a tag, the name stays. To
//     change the JSON name of a parameter or an error, edit the note "json" in the lock file.
//   - If you rename a method with //grain:was, both names work.
//   - If you add or change a tag, the name changes. grainc warns, and fails with -strict.
//   - If parameters change positions, their names go with them, also after a rename. grainc warns, because arrays, gRPC and other
//     builds pass arguments by position.
//   - If you rename two parameters of one type at once, the names stay in their positions. grainc warns, because it cannot tell
//     this from a swap.
//   - If you migrate an event, a signal or a saga's data, each silo uses the version of its own build, and converts as Go code
//     does.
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
// With -proto FILE it also writes FILE, a description of a package's interfaces that protoc accepts: a service for each
// interface, whose methods have requests, responses and streams of responses, and the messages that the encoders read and write,
// with the same numbers. Retired numbers are reserved.
//
//	//go:generate go tool grainc -proto wine.proto .
//
// Package cluster/grpcapi serves that file by gRPC and Connect. Without it, a program in another language calls a grain as follows:
//
//   - It opens a TCP connection to a silo, with TLS where the silos have it, and performs the client handshake
//     (actor/handshake.go): it sends "martinelli", the bytes 2 (the version), 0 (calls) and 0 (a client), and 16 random bytes. It
//     reads 18 bytes, of which the first is 1 if the client is accepted. It sends 32 bytes of proof, which may be any bytes for a
//     client, and reads 33 bytes.
//   - From then on it sends frames. Each is the byte 6, four zeros, the length in four bytes (big-endian), and a message Envelope
//     (actor/envelope.proto). It answers a ping, the byte 4, with the byte 5. Its first Envelope is a KIND_HELLO. A call is a
//     KIND_REQUEST for service 5, whose payload is a CallRequest (cluster/link): the kind and the key of the grain, the number of
//     the method and, as args, the method's request. If the only argument is a struct, it is the request itself. Otherwise the
//     arguments are the fields of the request, in their order from 1 on.
//   - For the answer, the silo opens a connection in the same way, to the address that the call gave as its sender. The answer is
//     a KIND_REPLY with the same id, and a CallReply in it. Status 1 comes with a result, the method's response. Status 2 comes
//     with an error, the message Error, whose field known identifies which error of the package it is, by the numbers that the
//     description lists. Status 5 means that it is unknown whether the method has run. Status 9 (its reply was not kept) and 10
//     (its result is too large to send) mean that it has run. After any other status it has not run. Status 3 names the silo that
//     has the grain now: send the call there again.
//   - A key is text: a string as it is, an int64 in decimal, 16 bytes in lower-case hex, a struct as its fields joined by commas,
//     where a comma or a backslash inside a string has a backslash before it.
//
// Strings must be UTF-8, also those that Go sends: other languages cannot read them otherwise.
//
// # Graphs
//
// The functions of operators must be function literals or declared functions, and must not use variables of the module, either
// directly or in the functions that they call. These functions and everything that they call are hashed into the operator's code hash,
// together with the constants, types and field numbers that they use, so that views computed by different code are never mixed.
// Comments, layout and the names that the module has chosen are not part of the hash. Names count only where the functions can
// observe them: the names of methods that are called through interfaces, and the names of types that are passed to reflection, to
// encoders, or to the verbs %T, %+v and %#v. Code of other modules is not part of the hash. Inputs are package-level nodes, or
// inline calls of flow.From and flow.Each.
//
// # Indexes
//
// If the state details of the grain Order has //grain:indexed, grainc writes the source OrderDetailsIndex and the type of
// its elements, OrderDetailsRow. A row has the grain's Key and each marked field, or Value if the state itself is marked. A
// time.Time becomes its UnixMicro. A struct with marked fields must be declared in the package of the implementation.
//
// # What it refuses
//
// It reports all errors at once, as file:line:col, each with its fix. In this table and the next, the left column is the problem,
// and the right column is the fix. Semicolons separate the fixes for different cases.
//
//	a method without context first or error last, or that has   add them; return one struct; take a slice; export it
//	  several results, is variadic or is unexported
//	a stream without errors, with other results, that is not a  return only iter.Seq2[T, error]
//	  result, or under another type name
//	a client-streaming or bidirectional gRPC method, or a       declare the other methods, with //grain:grpc; embed that
//	  service without its Unimplemented struct                    struct
//	an observer interface whose methods return something or     remove the results; use two interfaces; use another name
//	  lack a context, that is generic, or that is also a grain
//	  interface
//	a channel, function, interface, any, complex number,        use a stream; send data, such as a struct; make a call;
//	  uintptr or unsafe.Pointer                                   use two floats
//	a grain reference in an error, a variable, a graph, a       keep its key instead, and pass that to GetX
//	  stream's event, a saga or the key of a map, or a
//	  reference to an unnamed interface
//	a type that encodes itself in a variable, a view, an        use a string with its text; wrap it in a struct; use a
//	  index, a room or the key of a map, or as a whole event;     big.Rat or a decimal type
//	  a big.Float
//	a struct with unexported fields, a lock, or a protobuf      export the fields; leave it out; use a pointer to the
//	  message by value                                            message
//	grains.Unknown that is not a field of a struct, or that     embed exactly one
//	  appears twice
//	a struct without a name                                     declare a type
//	a type of another package that is not exported              export it, or use a type of your own
//	a float, pointer, interface, channel, slice or time.Time    use an integer, the value itself, a struct, a string or
//	  in an element of a set, or in the key of a map or a view    nanoseconds; or use a Map with such values
//	an error or a protobuf message in a variable's value or a   use a string or a struct
//	  view
//	a key that is not a string, an int64, a [16]byte, a type    use one of these types
//	  based on one of these, or a struct of them
//	keys of two types in one interface                          embed only one grains.Keyed
//	a generic grain interface or implementation                 declare one for each instance
//	GetX of an interface without grains.Keyed                   embed grains.Keyed
//	two implementations of one interface                        move one to another package
//	grains.Implements of what is not a grain interface, of an   embed grains.Keyed in the interface; export it; name the
//	  unexported one, or of a pointer to one                      interface itself
//	grains.Implements as a pointer or a named field             embed it by value
//	an implementation that lacks a method                       add it, with the printed signature
//	OnActivate or OnDeactivate that no silo would call (wrong   use the printed signature
//	  signature or spelling), or with a value receiver
//	HandOver or TakeOver that no silo would call, or one        use the printed signature
//	  without the other
//	a method Key, or a field Key, of an implementation, or a    rename it
//	  method Key of a grain interface
//	a txn.State inside another type, or embedded, and likewise  make it a named field of the grain itself
//	  a grains.State
//	a constructor that returns an error, or is variadic or      fail in OnActivate(ctx) error; use plain parameters
//	  generic
//	parameters of constructors with one name and two types, or  rename one
//	  without a name
//	a variable, node or rule that is blank, has no name or a    declare it by a direct call with a constant name
//	  duplicate name, or is not declared directly
//	a store of files whose key type is invalid, whose name is   choose a key and a name as for a stream; declare it in
//	  not allowed, or that is not declared directly               one expression
//	a room whose value is not a struct or contains itself, or   use a struct of plain data; choose a name as for a
//	  whose name is not allowed                                   stream
//	flow.All that is not at the input of a count, sum or        move it to such an input
//	  average
//	an inner node without a variable                            declare it as a package-level variable
//	a function of a graph that captures a variable              use a constant or a function, or pass it as data
//	a changed type of a locked field, method, state or error    add a new one; if a type was only renamed, write
//	                                                              //grain:was above it
//	a changed key of a grain interface, a variable or a         declare a new one with the new key
//	  stream, or reordered key fields
//	a changed type of a variable or a stream                    use dataflow.Move or //grain:migrate
//	an integer with fewer bits                                  keep the width
//	arguments of a durable method in another order              keep the order
//	another kind for grains that store anything                 keep the old kind with //grain:kind
//	something stored that is no longer declared                 write //grain:was or //grain:dropped
//	a migration of a variable that has no reverse migration,    add //grain:migrate back; keep the migration
//	  or that was removed
//	a migration that would never run                            write //grain:was above the old type
//	an old name that is not locked, is still in use, is         correct or remove the //grain:was; swap through a third
//	  claimed by two declarations, or is swapped with another     name
//	//grain: or //crdt: with an unknown word, with spaces,      use the suggested word or spelling
//	  capitals or extra words, repeated, or misplaced
//	//grain:reminder above a method that silos could not call   use the printed signature
//	//grain:durable with a result, a stream or a conflicting    remove one of the two
//	  directive
//	//grain:timeout or //grain:tries above another kind of      use a context's deadline; give a duration or a number
//	  method, or with an invalid value
//	//grain:oneway with a result, a stream, //grain:readonly    remove one of the two
//	  or //grain:idempotent
//	//grain:ordered with a result, in a worker, or with         remove one of the two
//	  another method directive
//	//grain:pipelined above a method that is more than one      remove the directive
//	  atomic block, or in a grain with fields other than
//	  txn.State
//	//grain:worker above an implementation that saves           move that part to another grain
//	  something, or has a stream or a reminder
//	//grain:place with an unknown word, or together with        write ledger, local, least-loaded or label=gpu; remove
//	  //grain:worker                                              one of the two
//	//grain:group with a name that is not a field of the key,   name a field, or write key for the whole key; declare a
//	  beside another placement, or changed                        new interface
//	//grain:subscribe with a name that is not a stream, a       name the variable of a stream with the grain's keys; use
//	  stream with other keys, or a method that does not fit       the printed signature
//	//grain:indexed above a field that cannot be an element of  index other fields; rename it
//	  a set, or that is called Key
//	a stream's name that cannot be in a subject                 use letters, digits, hyphens and underscores
//	other steps in a version of a saga than before              add a new Version, with Finishes or Moves
//	other loops in a version of a saga than before              add a new Version, with Finishes or Moves
//	a step that is a function literal                           name it with Named
//	txn.Ref with another data type than its saga's              use the saga's data type
//	a saga that is made after its variable is declared          use an initializer, and txn.Ref in the steps
//	txn.Dependency of a type parameter, or of a type that is    use a concrete type that is declared at package level
//	  declared inside a function
//	a version that is not a positive integer, or a duration     give a valid value
//	  that is invalid or under a second
//	//crdt:lattice above a type that is not a struct, is        use a struct of lattices
//	  generic, or has no fields
//	a field of a lattice that is not a lattice, has no name or  use the suggested type; rename it; keep it
//	  the name of a method, or was removed
//	a tag crdt:"…" on a field of a lattice                      remove it: numbers are in the lock file
//	a lattice that contains itself                              hold keys, and use a family of variables
//	a lattice of one's own without a method or a decoder, or    add it, with the printed signature
//	  inside another lattice without Effect
//	a method by hand that grainc also generates for the struct  remove it
//	a name of the package that grainc declares too              rename it
//	a name of the generated file that only generated code may   do not use it
//	  use
//	variable.Replicas of less than 1                            use 1 or more, or variable.Everywhere
//	variable.Global on a bounded counter, or on a lattice       use one variable per region; add a method Effect
//	  without Effect
//	an invariant or a trigger of a global variable, or a        perform the action or the write in a grain
//	  process, bind or move that writes one
//	a variable that becomes global, or ceases to be             keep the declaration, and add a new variable
//	variable.MergeFields on a type that is not a map of         use a struct; only add or rename fields; use
//	  structs, or with a migration                                dataflow.Move
//	a map that gains or loses variable.MergeFields              declare a new variable, and use dataflow.Move
//	what the compiler refuses, in a package with grains         fix the compiler's error
//
// # What it warns of
//
//	a context from outside an atomic block that is passed on    pass the context that the atomic block receives
//	  inside it
//	a readonly method that updates a txn.State, saves a         remove the directive, or only read
//	  grains.State or writes a variable
//	a goroutine that makes calls with the context of a          use grains.Parallel. This fails -strict only in a
//	  reentrant method or timer                                   package with location transparency
//	a Timeout on txn.Children, which does not limit the         set the Timeout on their saga, or on the parent saga. As
//	  children                                                    above for -strict
//	the Round of a signal in a saga that never awaits that      pass the round on in the run's data. As above for
//	  signal                                                      -strict
//	a function of grains.Parallel that uses a field of the      use a local copy, and set the field afterwards
//	  grain
//	a sum, count, average or fold after a Map, FlatMap, Union,  wrap its input in flow.All to count every contribution,
//	  list or text                                                or else in flow.Once
//	a key of a Join that points into the function's argument,   use the value that it points to
//	  or to anything else that it creates
//	a variable in builds that lack its migration, as when the   move the migration into the variable's file
//	  migration is in a //go:build !js file
//	an Await with a Timeout after a pivot, which waits without  add Else or PauseOnFailure
//	  limit
//	Key or GrainID in a constructor                             use it in OnActivate
//	an exported constructor of an implementation that has no    write newX, the constructor that is called
//	  other
//	another kind for grains that store nothing                  keep the old kind with //grain:kind, if running builds
//	                                                              must find them
//	another name in JSON for a field                            put the old name in its tag
//	parameters that have changed places, or several with new    keep the order; rename one at a time
//	  names
//	a lock file that is gone, beside a grain_gen.go with        restore the lock file
//	  numbers
package main

// For maintainers. main.go reads the flags, prints the problems and writes the files. generate.go passes each package through
// these packages of codegen/internal, in this order:
//
//   - load type-checks it, with a stub in place of the generated file.
//   - check reads it into a model, and compares that with the lock file, which package lock parses and prints.
//   - emit generates the Go files and the .proto file. client generates the TypeScript and the OpenAPI document.
//
// The tables of refusals and warnings above are parsed by table_test.go: each row needs a test package that triggers it.
//
// Terms: a lattice is a CRDT type. A node is an operator of a dataflow graph. A rule is a dataflow.Rule, such as a process or a
// trigger. The traits of a method are the properties that its directives set. The model (check.Model) describes a package's
// declarations. The lock file is grain_gen.lock, and the numbers are the ones that it assigns: see Numbers above. A file is stale
// if it differs from what grainc would write.
