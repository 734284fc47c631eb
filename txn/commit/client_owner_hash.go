//go:build !martinelli_page

package commit

import "crypto/sha256"

// Only silos compute owners. Browser builds omit this file, so that they do not link SHA-256.

var (
	// Silos owns the client numbers under which silos make calls.
	Silos = ownerOf("silos", "")
	// Blocks owns the client numbers under which silos begin their own transactions and those of grains. The id of one of these
	// transactions may reach a client process, so any client may ask for its outcome. No replies are stored for these ids. A
	// transaction that is asked about before it has ended must continue under another id, so silos keep such premature inquiries
	// from clients out of the log.
	Blocks = ownerOf("blocks", "")
)

// OwnerOf returns the owner of the numbers of all clients with the given principal.
func OwnerOf(principal string) Owner { return ownerOf("clients", principal) }

func ownerOf(category, name string) (o Owner) {
	sum := sha256.Sum256([]byte(category + " " + name))
	copy(o[:], sum[:])
	return o
}
