package payment

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAKeyIsChargedOnceAndNeverAfterItsRefund(t *testing.T) {
	service := NewServer(1, 0)
	server := httptest.NewServer(service)
	defer server.Close()

	c, ctx := &Client{server.URL, server.Client()}, t.Context()
	charge := Charge{Order: "a", Card: "good", Cents: 5}
	require.NoError(t, c.Charge(ctx, "a", charge))
	require.NoError(t, c.Charge(ctx, "a", charge))
	require.ErrorIs(t, c.Charge(ctx, "b", Charge{Card: Declined, Cents: 5}), ErrDeclined)
	require.NoError(t, c.Refund(ctx, "late"))
	require.ErrorContains(t, c.Charge(ctx, "late", charge), "409")
	require.ErrorContains(t, c.Charge(ctx, "", charge), "400")
	require.ErrorContains(t, c.Charge(ctx, "c", Charge{Cents: -1}), "400")
	require.ErrorContains(t, c.Charge(ctx, "c", Charge{Card: strings.Repeat("x", maxRequest), Cents: 1}), "400")

	charges, _ := service.Books()
	require.Equal(t, []Charge{charge}, charges)

	require.NoError(t, c.Refund(ctx, "a"))
	charges, _ = service.Books()
	charge.Refunded = true
	require.Equal(t, []Charge{charge}, charges)
}
