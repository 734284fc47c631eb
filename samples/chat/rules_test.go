package chat_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/samples/chat"
)

func TestMessagesGoThroughTheirRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Grains: chat.Grains(), Rules: chat.Rules()})
		ctx := t.Context()
		m := chat.Message{Who: "Ada", Text: "Hello"}
		require.NoError(t, chat.GetRoom(c, "lobby").Say(ctx, m))
		require.ErrorIs(t, chat.Messages.At(c, "lobby").Publish(ctx, m), grains.ErrDenied)

		device, err := c.Device("bob").Online(ctx)
		require.NoError(t, err)
		require.ErrorIs(t, chat.GetRoom(device, "lobby").Say(ctx, m), grains.ErrDenied)
	})
}
