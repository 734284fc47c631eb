package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheCopyOfTheShopHasNoDirectiveForSpeed(t *testing.T) {
	t.Parallel()

	copied := t.TempDir()
	require.NoError(t, copyWithoutDirectives("../internal/shop", copied))

	for _, name := range []string{"shop.go", "smallbank.go"} {
		source, err := os.ReadFile(filepath.Join(copied, name))
		require.NoError(t, err)
		require.Contains(t, string(source), "txn.Atomic")
		require.NotRegexp(t, `//grain:(pipelined|place|reentrant)`, string(source))
	}
}
