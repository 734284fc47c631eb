package board_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/samples/board"
)

func TestAttachments(t *testing.T) {
	inOffice(t, func(ctx context.Context, t *testing.T, o *office) {
		s := o.Silo(0)
		api := s.API(func(r *http.Request) (string, error) {
			return r.Header.Get("User"), nil
		}, silo.APIConfig{Serve: []string{"uploads", "attachments", "board.Board"}})
		status := func(user, method, path, body string) int {
			r := httptest.NewRequestWithContext(ctx, method, path, strings.NewReader(body))
			answer := httptest.NewRecorder()
			r.Header.Set("User", user)
			api.ServeHTTP(answer, r)
			return answer.Code
		}

		list := func(user, key string) int {
			return status(user, "POST", "/variables/attachments/"+id, `{"put": [{"key": "`+key+`", "value": {"card": "wine", "name": "label.png"}}]}`)
		}
		const uploads = "/files/uploads/" + id + "/"
		for _, user := range []string{"ada", "bob"} {
			require.Equal(t, http.StatusNoContent, list(user, user+"/1"))
			require.Equal(t, http.StatusCreated, status(user, "PUT", uploads+user+"/1", "a label"))
		}

		o.join(ctx, "cy", board.Viewer)
		require.Equal(t, http.StatusOK, status("cy", "GET", uploads+"bob/1", ""))
		require.Equal(t, http.StatusForbidden, status("cy", "PUT", uploads+"cy/1", "of a viewer"))
		require.Equal(t, http.StatusForbidden, status("dan", "GET", uploads+"bob/1", ""))
		require.Equal(t, http.StatusForbidden, status("bob", "DELETE", uploads+"ada/1", ""))
		require.Equal(t, http.StatusForbidden, list("bob", "ada/1"))
		require.Equal(t, http.StatusForbidden, status("bob", "PUT", uploads+"bob/2", "without an entry"))
		require.Equal(t, http.StatusForbidden, status("ada", "PUT", uploads+"bob/1", "of the owner"))

		for _, user := range []string{"ada", "bob"} {
			require.Equal(t, http.StatusForbidden, status(user, "POST", "/variables/attachments/"+id, `{"delete": ["bob/1"]}`))
		}

		detach := func(user, key string) int {
			return status(user, "POST", "/grains/board.Board/"+id+"/Detach", `{"key": "`+key+`"}`)
		}
		require.Equal(t, http.StatusForbidden, detach("bob", "ada/1"))

		for _, user := range []string{"ada", "bob"} {
			require.Equal(t, http.StatusNoContent, list("bob", "bob/2"))
			require.Equal(t, http.StatusCreated, status("bob", "PUT", uploads+"bob/2", "a label"))
			require.Equal(t, http.StatusNoContent, detach(user, "bob/2"))
			require.Equal(t, http.StatusNotFound, status("bob", "GET", uploads+"bob/2", ""))
		}

		require.Equal(t, []string{id + "/bob/1"}, must(board.GetAccount(s, "bob").Export(ctx))(t).Boards[0].Files)

		require.NoError(t, board.GetAccount(s, "bob").Erase(ctx))
		must(board.Erasure.At(s, "bob").Wait(ctx))(t)
		_, err := board.Uploads.At(s, id+"/bob/1").Stat(ctx)
		require.ErrorIs(t, err, files.ErrNotFound)
		require.Equal(t, http.StatusOK, status("cy", "GET", uploads+"ada/1", ""))
	})
}
