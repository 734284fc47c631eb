package crdt

import "strings"

// sinceEncoded implements Since for the types whose digest is their encoding. message is the name that a *DecodeError reports for
// an invalid digest. The states of these types are so small that no shorter digest could show what a replica lacks.
func sinceEncoded[L Lattice[L]](l L, digest []byte, decode func([]byte) (L, error), message string) (L, error) {
	other, err := decode(digest)
	if err != nil {
		var none L
		return none, renameMessage(err, strings.TrimSuffix(message, "Digest"), message)
	}

	return other.Join(l), nil
}
