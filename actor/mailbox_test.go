package actor

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMailboxesKeepTheirOrderAndDelayNoOther(t *testing.T) {
	t.Parallel()

	_, n, _ := pair(t, Config{}, Config{})
	slow := n.Mailbox(t.Context())
	other := n.Mailbox(t.Context())
	const count = 1000
	release := make(chan struct{})
	ran := make(chan int, count)
	slow(func() { <-release })
	slow(func() { panic("as asked") })

	for i := range count {
		slow(func() { ran <- i })
	}

	require.Empty(t, ran)
	other(func() { close(release) })

	for i := range count {
		require.Equal(t, i, <-ran)
	}
}
