// Package front serves variables and views as JSON, over any engine and independently of the transport. Silos expose it through
// HTTP and WebSockets (package api), and a browser's worker runs it over an edge node. For that reason it imports neither
// net/http nor encoding/json.
//
// [Data] implements the operations, and [Conn] implements the WebSocket protocol. docs/http.md describes the JSON forms of
// variables.
//
// A read or a watch first resolves its source: a variable, a view, a page or a query (front.go). The readers of a variable share a
// copy of it (package copies), either as JSON (variable.go) or as rows (query.go). A guardedReader checks each reader's
// permissions (guarded_reader.go). A write converts its body into one encoded operation for the engine (write.go). The code that
// depends on a variable's type is in the Shapes (shapes.go, sequence.go, composed.go, update.go).
//
// # Terms
//
//   - A [Shape] is the adapter that converts one type of variable to and from JSON. It is unrelated to crdt.Shape, which is the
//     structure of a text or a list.
//   - A draft is a change that is computed here, on a copy, without a replica's id (crdt.NewDraft). A replica later assigns its
//     dots.
//   - Novelties (wire.Tail) are the new parts of the deltas that a replica has received after a given position.
//   - A group is the rows of one key of a view. A page is a slice of those rows. A browser's page is always called a web page.
//   - An editor is a client with its own replica of a text or a list. The section Editors explains it, as well as seed, writer
//     and place.
//   - The execution status of a failed request is whether it has run: see the field Fate of [Problem].
//   - A dot is the id of one addition to a lattice: a writer and a counter. A removal lists the dots that it has observed.
//   - Elements, keys and values stay encoded, in strings, so that the application's Go types are not needed. A transcode.Type
//     describes one such type by its schema, and converts between the encoding and JSON.
//   - A member is a field of the JSON body of a write. A splice removes and inserts at one position of a text or a list.
//   - To charge memory is to count it against the caller's quota, through [Data].Hold, until it is released.
//   - A node is the silo or the edge node on which this package runs. The worker is the web worker that runs a browser's edge
//     node.
//   - A part of a composed variable is one of the lattices in it: a field of a struct, or a value of an ORMap.
//   - A mask lists the fields that a caller can see: see mask.go.
//
// # Shared types
//
// The type variable (variable.go) is a named variable with its Shape and its types. types[0] is the type of the elements or keys,
// and types[1] is the type of a map's values. Its methods element and entry return JSON, or "" for data that this build cannot
// decode.
//
// The type contents (contents.go) holds the JSON of a variable: one value, a sequence, or elements with counts. A Shape's open
// method returns a joiner, which keeps the contents up to date. Each flush of the contents returns the update for watchers.
//
// The type write (write.go) is the state of one request while a Shape parses its body. Its methods consume members and encode
// them. They return no errors: fail records the first error, and check returns it. A Shape may set these fields:
//
//   - before is the variable's encoded state, if the operation depends on it. dotGenerator generates the dots of the draft.
//   - stateErr and ambiguityErr are refusals that depend on that state: either it could not be read or does not fit the edit, or
//     a removal is ambiguous in it. Unlike an error in the body, they do not reject a repeated request with an idempotency key,
//     because the first request may be what changed the state.
//   - canonical is the body in a canonical form, to which appendCanonical appends. Two requests with the same idempotency key
//     must have the same canonical form.
//   - effect describes what applying the write twice would do: see [Effect].
//
// # The WebSocket
//
// The TypeScript client uses GET /socket, and other clients may. Each message is one JSON object.
//
//	→ {"op":"hello","version":1,"token":"…"}
//	← {"op":"welcome","principal":"alice","cluster":"…"}
//	→ {"id":1,"op":"watch","name":"items","key":"alice"}
//	← {"id":1,"update":{"value":["milk"]}}
//	→ {"id":2,"op":"write","name":"items","key":"alice","body":{"add":["tea"]}}
//	← {"id":1,"update":{"added":["tea"],"removed":[]},"ack":2}
//	← {"id":2,"result":null}
//
// A request begins with a positive id that is not in use. It ends with one result or error. once is an idempotency key, which on
// a socket is valid for ten minutes. These are the values of op, with their fields:
//
//   - call: name, key, method, body, once. With window, an iterator sends at most that many updates, until the client sends the
//     op more.
//   - read, watch: name, and key or group. A page has size and after. An editor has a method: see below. A query has the method
//     query, and its JSON form as body. Each of its updates is a whole page, and has no ack. With "local":true, a browser's
//     worker computes a view from what it holds. A silo ignores that field.
//   - write, publish: name, key, body, once.
//   - keys: name.
//   - events: name, key, after.
//   - outcome: the id as key.
//   - saga: name, key, body, signal, round, once. method is start, startAndWait, status, data, result, signal, cancel, resume or
//     abandon.
//   - observe: the interface as name. The first update has ref, which calls on this socket can pass. The later updates have
//     method and args.
//   - stop: the id of a request.
//   - more: the id of a request, and a window of additional updates.
//   - ping: no id. The answer is pong.
//   - token: the silo asks for the current token. Answer within ten seconds with the same op and token.
//   - bye: the silo closes the socket, and error says why. It is unknown whether open requests have run. The silo also does this
//     when it has lost its majority.
//
// The writes of a socket are applied in order, and all other requests run concurrently. The first update that contains a write
// has the write's id as ack. So a client can show its writes optimistically, and drop each local copy when that update arrives. A
// watch starts with a value that includes the writes that were sent before it. No state survives a socket: after reconnecting,
// resend the open writes, and then the watches and observers.
//
// If the welcome has "sessions":true, the silo has global variables, and any request may have session. That field takes the
// values of the HTTP header Martinelli-Session. The request waits for the writes of its tokens, for five seconds at most. Its
// result or error has the next token as session, unless it is a subscription.
//
// # Editors
//
// An editor orders characters by the same rules as package crdt, and chooses the ids of what it inserts. Silos and the worker
// only translate deltas, and keep no state for the editor.
//
//	→ {"id":1,"op":"watch","name":"descriptions","key":"picnic","method":"deltas"}
//	← {"id":1,"update":{"at":"…","seed":"81","writer":"7","deltas":[…]}}
//	→ {"id":2,"op":"write","name":"descriptions","key":"picnic",
//	   "body":{"seed":"81","delta":{"places":[["7.1",3,"0.0",false]],"contents":[["7.1","Buy"]]}}}
//
// An update with a seed has the whole state, and replaces what came before. The seed is a secret that lets the editor use the ids
// of writer. An id is a writer and a counter, and identifies one code point or element. A delta that inserts under the ids of
// another writer, or gives an id a second meaning, is a BadRequest and has no effect. A delta has four lists, with these entries:
//
//   - places: [first id, length, parent, is a left child]. Each further id is the right child of the one before. "0.0" is the
//     root.
//   - contents: [first id, characters], or [id, element].
//   - moves: [place, element]. An element appears at the greatest such place that is not deleted, or else at its own.
//   - deleted: [first id, length].
//
// To make a deletion depend on an insertion, the editor adds a place to the deletion whose parent is in that insertion, and lists
// that place as deleted too.
//
// # Resuming a text
//
// A watch of a text may have "after":"sketch:…", followed by a Base64-encoded sketch of what the client has received or saved.
// The sketch is empty if the client has nothing. Two more kinds of updates are then possible:
//
//   - {"at":"…","sum":"…","deltas":[…]} contains what the sketch lacks. Join it with the state that the sketch described. The XOR
//     of all hashes must then equal sum. Otherwise, watch again with an empty sketch.
//   - {"again":true} ends the watch. As the first update, it asks for a wider sketch. Later, it means that the silo has lost
//     track of the changes, and asks for a new sketch.
//
// A sketch is an invertible Bloom lookup table. Each of its items is one of these strings, for as many consecutive ids as
// possible:
//
//	p7.1,3,0.0,false  places
//	c7.1,Bu           characters that are not deleted, cut before each counter that 64 divides
//	d7.3,1            deleted ids
//
// Numbers have 32 bits, and are big-endian. fmix32 is the finalizer of MurmurHash3.
//
//  1. The sketch is a random salt, and three rows of equally many cells. A cell is three numbers.
//  2. A hash is high and low, which both begin as the salt. For each code point c of an item, high = fmix32(high ^ c), and then
//     low = fmix32(low + high).
//  3. derivedHash(n) is fmix32(high ^ fmix32(low + n)). In each row from 0 to 2, the cell derivedHash(row) % width takes
//     the XOR with high, low and derivedHash(3).
//
// # Composed variables, and lattices without a JSON form
//
// A splice reads the whole variable, and its positions refer to the state at that moment. A write to an ORMap or a struct also
// reads the whole variable first, as Mutate does, and so requires permission to read. A watch of an ORMap or a struct sends the
// whole value each time.
//
// JSON has no form for graphs, for an application's own lattices, and for structs of another package. A variable that contains
// one is rendered by its MarshalJSON method, with Go's names. An integer beyond ±(2⁵³−1) becomes a string. A write gets
// Unsupported, and so does a read if another part has the tag json:"-". Give that tag to all fields without a form, or call a
// grain. In a struct of lattices of another package, the tag has no effect.
//
// # Updates of fields
//
// An update of a map that merges by field reads only the records that it names, so its cost does not depend on the map's size. It
// writes each named field regardless of its current value, and also works on a record that has outgrown MaxMessage. It fails with
// NoRecord if one of those records does not exist. It fails with BadRequest if it names an unknown field, repeats a key, or is
// combined with put or delete, or if the map was declared without variable.MergeFields.
//
// # Fields that JSON leaves out
//
// If the rows of a page have fields with the tag json:"-", the page's cursor is encrypted, and only silos accept it. Elements of
// a view that differ only in such fields appear as one, except in pages, and each watch of such a view keeps its own copy. A
// variable whose elements or keys have such a field cannot be written through JSON, because JSON cannot tell them apart.
//
// A silo also leaves out the fields that its own build does not have. Its callers get what Go code of that build gets, with
// these differences:
//
//   - Elements and keys that differ only in such fields appear as one, even with grains.Unknown. A removal removes them all. With
//     grains.Unknown, the replica reads the whole variable to do that, and each watch of a view keeps its own copy.
//   - With grains.Unknown, a new value inherits such fields from the value that it replaces. If an MVRegister has several values,
//     it inherits from the one with the same JSON, or else from any of them. A nested struct that an update writes inherits them
//     too.
//   - A removal that omits a field may be based on a read from an older silo. It gets status 400 if a stored element or key
//     differs from it only in that field. Read again, and give all fields.
//
// The last two cases read the whole variable first, so change a large map of such values through a grain. If the caller may not
// read, the missing fields are zero.
package front
