//go:build !martinelli_page

package commit

import "crypto/sha256"

// Only silos name owners. Pages are built without this file, and so without SHA-256.

var (
	// Silos owns the numbers by which silos make calls.
	Silos = ownerOf("silos", "")
	// Blocks owns the numbers under which silos begin their own blocks, and those of grains. A client may be told such an
	// id, so any client may ask for its outcome. No replies are kept for these ids. A block that is asked about before it
	// has ended must go on under another id, so silos keep such early questions of clients out of the log.
	Blocks = ownerOf("blocks", "")
)

// OwnerOf is the owner of the numbers of all clients with a principal.
func OwnerOf(principal string) Owner { return ownerOf("clients", principal) }

func ownerOf(of, name string) (o Owner) {
	sum := sha256.Sum256([]byte(of + " " + name))
	copy(o[:], sum[:])
	return o
}
