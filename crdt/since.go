package crdt

import "strings"

// sinceEncoded is Since of the types whose digest is their encoding; message names it in errors. Their states are so
// small that nothing shorter tells what one lacks.
func sinceEncoded[L Lattice[L]](l L, digest []byte, decode func([]byte) (L, error), message string) (L, error) {
	other, err := decode(digest)
	if err != nil {
		var none L
		return none, renamed(err, strings.TrimSuffix(message, "Digest"), message)
	}

	return other.Join(l), nil
}
