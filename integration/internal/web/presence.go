package web

import (
	"github.com/martinelli-go/martinelli/grains/presence"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// This file declares what the tests of presence use: who is in a room, and with which selection.

// Caret is somebody's selection in a text.
type Caret struct{ Anchor, Head, Name string }

// YState is the awareness of one client of Yjs.
type YState struct {
	Client int64
	State  string
}

// Carets has a room for each text. Drafts and Awareness are for the documents of Yjs.
var (
	Carets    = presence.By[string](presence.Of[Caret]("carets"))
	Lobby     = presence.Of[Caret]("lobby")
	Awareness = presence.By[string](presence.Of[YState]("awareness"))
	Drafts    = variable.By[string](variable.Set[string]("drafts"))
)
