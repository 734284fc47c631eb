//go:build martinelli_page

package crdt

func sum256(b []byte) [32]byte { return standaloneSum256(b) }
