//go:build !martinelli_page

package commit

import "crypto/sha256"

// Only silos name owners. Pages are built without this file, and so without SHA-256.

var (
	// Silos owns the numbers by which silos make calls.
	Silos = ownerOf("silos", "")
	// Blocks owns those by which silos begin blocks of their own, and of grains. A client may be told such an id, so
	// each may ask by it. Replies are not kept for them, and a block that is asked about before it has ended goes on
	// under another id. So silos keep such questions of clients from the log.
	Blocks = ownerOf("blocks", "")
)

// OwnerOf is the owner of the numbers of all clients with a principal.
func OwnerOf(principal string) Owner { return ownerOf("clients", principal) }

func ownerOf(of, name string) (o Owner) {
	sum := sha256.Sum256([]byte(of + " " + name))
	copy(o[:], sum[:])
	return o
}
