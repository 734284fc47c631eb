package worker

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestALiveQueryWorksOnlyOnWhatChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const format = `%s,"local":true,"method":"query","body":{"order":[{"field":%q,"descending":true}],"size":1}`
		for _, c := range []struct{ source, field, first, second string }{
			{`"name":"favorites","key":"ann"`, "", `"999"`, `"a"`},
			{`"name":"likes"`, "key", `{"key":"999","value":1}`, `{"key":"a","value":1}`},
		} {
			s := startRanked(t, t.TempDir())
			writes := 0
			write := func(change string) {
				writes++
				ask(t, s, `{"op":"write","once":"tab","id":%d,"body":[{"name":"favorites","key":"ann","body":%s}]}`, writes, change)
				synctest.Wait()
			}
			var wines []string
			for i := range 1000 {
				wines = append(wines, strconv.Quote(strconv.Itoa(i)))
			}
			ask(t, s, `{"op":"create","body":[{"name":"offline:keys:favorites","key":""}]}`)
			write(`{"add":[` + strings.Join(wines, ",") + `]}`)

			var work atomic.Int64
			s.data.Pace = func(_ context.Context, bytes int) { work.Add(int64(bytes)) }
			query := fmt.Sprintf(format, c.source, c.field)
			pages := make(chan string, 3) // one for each page that the test expects
			go func() {
				_, _ = s.serve(t.Context(), []byte(`{"op":"follow",`+query+`}`), func(page []byte) { pages <- string(page) })
			}()
			require.Contains(t, <-pages, `{"local":true,"value":{"items":[`+c.first+`],"total":1000,`)
			whole := work.Swap(0)

			write(`{"add":["a"]}`)
			require.Contains(t, <-pages, `{"items":[`+c.second+`],"total":1001,`)
			write(`{"remove":["a"]}`)
			last := <-pages
			require.Less(t, work.Load(), whole/100)
			require.Equal(t, ask(t, s, `{"op":"read",%s}`, query), last)
		}
	})
}
