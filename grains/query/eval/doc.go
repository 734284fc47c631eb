// Package eval, which is internal, evaluates queries that are built at run time: it filters, sorts and paginates encoded rows.
// It is an engine, and not for applications: see docs/stability.md.
//
// Package query runs it for Go code, and package cluster/internal/front for JSON. It knows a row's fields only from the schema
// table, so it is compiled once for all row types. WebAssembly bundles link it, so it uses neither reflection nor encoding/json.
// docs/queries.md has the JSON form.
//
// # How it works
//
// [Compile] checks a query against the type of the rows. A [Result] then takes each change of the source as rows with weights.
// It keeps the rows that match, in their order. So a change costs O(log n), and a page O(size).
//
// All comparisons use sort keys: byte strings that sort in the same order as their values. A value in a query is encoded like a
// field, and so gets its key from the same code. A row's key consists of the keys of the fields in the order, followed by a
// tie-breaker. A cursor is the key of the last row.
//
// A key never includes a field that JSON leaves out. So neither the order nor a cursor reveals anything about such a field.
//
// query.go compiles a query, with filter.go for its conditions and path.go for the fields that it names. value.go reads encoded
// rows, result.go and sorted.go keep the matches, and feed.go turns a variable into rows. rows.go keeps those as a copy that
// queries share, and live.go runs a query over that copy. words.go prepares texts for a search, and collate.go for an
// alphabetical order. declared.go has the one order that calls the application's code.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - The source is the set, the map or the view that is queried. A row is one of its elements, in its protobuf encoding.
//   - A weight is positive for a row that enters the source, and negative for one that leaves.
//   - An operator is the operator of a condition, such as "eq".
//   - A page is a part of a result. A match is a row that meets the query's condition.
//   - A copy is an in-memory copy of the rows of a set or a map, which package copies keeps up to date, and the queries on a node
//     share. The interface copies.Form is the decoded state of such a copy.
//   - A declared order is the order that flow.OrderBy or flow.StoreBy gives a view.
//   - A hidden field is a field with the tag json:"-", which JSON leaves out.
//   - A parameter named loc is the location in the query's JSON, such as "where.and[1]", for errors.
//
// # Types and encodings
//
// A transcode.Type describes a Go type. Class says what it is, such as Int, Struct or Map. Of has the types inside it: the
// element of a slice, the target of a pointer, or the key and then the value of a map. Fields are those of a struct, with their
// protobuf numbers. A field that JSON leaves out has the Name transcode.Hidden. An Entry is a pair of key and value. A Reference
// names a grain, and an Observer is the address and the secret of a callback. Len is the width of a number in bits. Lattice names
// the CRDT of a variable.
//
// A struct, an entry or a reference is a message by itself. Any other standalone value is encoded as field 1 of a message. An
// entry has its key in field 1 and its value in field 2, and each is encoded as a standalone value there. So is the target of a
// pointer. Signed numbers are in zigzag form. A stored value may be wrapped with its version, for migrations, and Type.Present
// removes that layer.
//
// # Words
//
// A word is a run of letters, digits and marks. Its characters are decomposed (NFKD) and their case is folded. The accents of
// Latin, Greek and Cyrillic, and the vowel points of Hebrew and Arabic, are dropped. Some Latin letters without a decomposition
// are spelled out, such as ø and æ. Letters for which keyboards differ count as one, such as the Arabic and the Persian kaf, or
// hiragana and katakana. So do the digits of all scripts. Decomposition covers the characters below U+3190, Hangul syllables, the
// presentation forms of Latin, Hebrew and Arabic letters, and the full-width and half-width forms.
//
// Invisible characters, such as the soft hyphen, the joiner and marks of direction, are ignored. So is the Arabic tatweel. Some
// characters stand where other people type a space, an apostrophe or nothing: the non-joiner, the zero-width space, the middle
// dot and the modifier apostrophes. A text or a search that has one is tried both as one word and as two.
//
// A run of emoji is a word, in which each emoji or flag begins a word. Skin tones are ignored. Other symbols are words in the same
// way, but a search uses them only if it has no other word. So "5 €" finds "5 EUR", and "€" does not find everything.
//
// Chinese, Japanese, Thai, Lao, Khmer and Burmese have no spaces. There each letter begins a word, so a search finds any part of
// a text.
//
// The tables of x/text are too large for a WebAssembly bundle. So folds.txt has the few that are needed, and "go test -run
// TestFolds -rewrite" writes that file from x/text.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package eval
