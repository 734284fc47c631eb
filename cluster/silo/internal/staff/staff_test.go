package staff

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

const principal = "user:abcdefghijklmnopqrstuvwxyz"

func TestWhoIsOnTheRoster(t *testing.T) {
	t.Parallel()

	roster := Roster{Readers: []string{"role:support", "Kim@other.example"}, Editors: []string{"role:admin", principal}, Domains: []string{"shop.example"}}
	for _, c := range []struct {
		email string
		roles []string
		want  access
	}{
		{"ada@Shop.example", []string{"support"}, readAccess},
		{"ada@shop.example", []string{"support", "admin"}, changeAccess},
		{"kim@other.example", []string{"admin"}, readAccess},
		{"\u212aim@other.example", nil, noAccess},
		{"ada@shop.example", []string{"Admin", "role:admin", principal, "Kim@other.example"}, noAccess},
		{"ada@myshop.example", []string{"admin"}, noAccess},
		{"ada@tenant.shop.example", []string{"admin"}, noAccess},
		{"ada@shop.example.net", []string{"admin"}, noAccess},
		{"", []string{"admin"}, noAccess},
		{principal, nil, noAccess},
	} {
		person := Identity{Principal: "user:other", Claims: wire.Claims{Name: principal, Email: c.email, Roles: c.roles}}
		require.Equal(t, c.want, roster.accessOf(person), c)
	}

	require.Equal(t, changeAccess, roster.accessOf(Identity{Principal: principal}))

	roster.Domains = []string{"*"}
	require.Equal(t, changeAccess, roster.accessOf(Identity{Claims: wire.Claims{Roles: []string{"admin"}}}))
}

func TestAWrongRosterNamesItsField(t *testing.T) {
	t.Parallel()
	role := []string{"role:support"}
	for _, c := range []struct {
		roster Roster
		field  string
	}{
		{Roster{Readers: role, Domains: []string{"*"}}, ""},
		{Roster{Editors: []string{principal, "ada@shop.example"}}, ""},
		{Roster{}, "Readers"},
		{Roster{Readers: []string{"support"}}, "Readers"},
		{Roster{Readers: []string{"role:"}}, "Readers"},
		{Roster{Editors: []string{""}}, "Editors"},
		{Roster{Editors: []string{"*@shop.example"}}, "Editors"},
		{Roster{Editors: role}, "Domains"},
		{Roster{Editors: role, Domains: []string{""}}, "Domains"},
		{Roster{Editors: role, Domains: []string{"shop.example", "*"}}, "Domains"},
		{Roster{Editors: []string{principal}, Domains: []string{"shop.example"}}, "Domains"},
	} {
		field, _ := c.roster.Check()
		require.Equal(t, c.field, field, c.roster)
	}
}

func TestARevokedResponseIsCutOff(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancelCause(t.Context())
	sent := httptest.NewRecorder()
	w := &revocableWriter{ResponseWriter: sent, ctx: ctx}
	_, err := io.WriteString(w, "before")
	require.NoError(t, err)
	require.NoError(t, http.NewResponseController(w).Flush())

	cancel(errRevoked)
	_, err = io.WriteString(w, "after")
	require.ErrorIs(t, err, errRevoked)
	require.PanicsWithValue(t, http.ErrAbortHandler, w.finish)
	require.Equal(t, "before", sent.Body.String())
}
