package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
)

// Silos whose disk is almost full share the slots as others do: tests run on whatever machine there is.
func TestSilosAgreeWhateverTheirDisk(t *testing.T) {
	r := &cluster.Report{View: 7, Leader: "a:1", Problems: []string{"the disk of silo a:1 is 97 % full"}, Silos: []cluster.SiloReport{{View: 7}, {View: 7}}}
	require.True(t, agree(r))
	r.Silos[1].View = 6
	require.False(t, agree(r), "one is behind")

	r.Silos[1] = cluster.SiloReport{View: 7, Silent: "connection refused"}
	require.False(t, agree(r), "one does not answer")
	require.False(t, agree(&cluster.Report{View: 7, Silos: r.Silos[:1]}), "nobody leads")
}
