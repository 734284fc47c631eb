package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestADirectoryThatCannotBeReadIsNotMarkedForSeeding(t *testing.T) {
	t.Parallel()
	s := &session{project: project{dir: t.TempDir()}}
	require.NoError(t, files{dataDir: nil}.write(s.dir)) // A file cannot be listed, even by root.

	require.NoError(t, s.markIfUnused(dataDir))
	require.NoFileExists(t, s.path(dataDir+unusedSuffix))

	require.NoError(t, s.markIfUnused(dataDir+"-2"))
	require.FileExists(t, s.path(dataDir+"-2"+unusedSuffix))
}
