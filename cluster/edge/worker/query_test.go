package worker

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAQueryShowsChangesThatWait(t *testing.T) {
	t.Parallel()

	const (
		query = `{"op":"read","name":"favorites","key":"ann","method":"query","body":{"where":{"field":"","gt":"3"},"order":[{"field":"","descending":true}]}}`
		write = `{"op":"write","once":"tab","id":1,"body":[{"name":"favorites","key":"ann","body":{"add":["7","2","9"]}}]}`
	)

	s := start(t, t.TempDir())
	ask(t, s, `{"op":"create","body":[%s]}`, query)
	var work []int
	s.data.Pace = func(_ context.Context, bytes int) { work = append(work, bytes) }
	ask(t, s, query)
	ask(t, s, write)
	require.Equal(t, `{"items":["9","7"],"total":2,"next":""}`, ask(t, s, query))
	require.Greater(t, work[1], work[0], "each row counts as work")
}

func TestAQueryTakesOptionsAndFindsEmoji(t *testing.T) {
	t.Parallel()

	const (
		read  = `{"op":"read","name":"favorites","key":"ann","method":"query","body":%s}`
		order = `{"order":[{"field":"","alphabetical":true,"nulls":"last"}]}`
	)

	s := start(t, t.TempDir())
	ask(t, s, `{"op":"create","body":[`+read+`]}`, order)
	ask(t, s, `{"op":"write","once":"tab","id":1,"body":[{"name":"favorites","key":"ann","body":{"add":["Zoe 🍷","adam","Émile"]}}]}`)
	require.Equal(t, `{"items":["adam","Émile","Zoe 🍷"],"total":3,"next":""}`, ask(t, s, read, order))
	require.Equal(t, `{"items":["Zoe 🍷"],"total":1,"next":""}`, ask(t, s, read, `{"where":{"field":"","words":"🍷"}}`))
}
