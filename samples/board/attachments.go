package board

import (
	"context"
	"errors"
	"strings"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// This file shows how to use files. Files do not update live, so a variable lists them. The page first writes the entry in
// Attachments, then uploads the file, and then adds the upload's tag to the entry.

// Attachment describes a file on a card. It is zero after Detach.
type Attachment struct {
	Card, Name, Type string
	Tag              string // the tag of the upload; empty until the upload has finished
}

var (
	// Attachments lists the attachments of a board under "author/id". An upload requires an entry here, and only an erasure
	// removes entries, so an erasure finds all files.
	Attachments = variable.By[string](variable.Map[string, Attachment]("attachments"))
	// Uploads holds the files of the attachments, under "board/author/id".
	Uploads = files.Of("uploads", files.Limits{Size: 10 << 20, Quota: 200 << 20})
)

func attachmentRules(member, editor, owner rules.Who[string]) []rules.Rule {
	return []rules.Rule{
		rules.Read(Attachments, member), rules.Put(Attachments, editor, validAttachment),
		rules.CallWith(GetBoard, Board.Detach, editor, ownAttachment), rules.Call(GetBoard, Board.Detach, owner),
		rules.Read(Uploads, under(member)), rules.Write(Uploads, ownUpload(under(editor))),
	}
}

func ownAttachment(_ context.Context, r request, key string) (bool, error) {
	id, isOwn := strings.CutPrefix(key, r.Principal+"/")
	return isOwn && CheckName(id) == nil, nil
}

func validAttachment(ctx context.Context, r request, e flow.Entry[string, Attachment]) (bool, error) {
	if a := e.Value; !fits(a.Name, 255) || len(a.Type) > 255 || len(a.Tag) > 64 || CheckName(a.Card) != nil {
		return false, errors.New("an attachment is on a card, and its name has 1 to 255 characters")
	}
	return ownAttachment(ctx, r, e.Key)
}

// ownUpload restricts the condition who to files that have an entry in Attachments and whose author is the principal.
func ownUpload(who rules.Who[string]) rules.Who[string] {
	return func(ctx context.Context, r request) (bool, error) {
		id, key, _ := strings.Cut(r.Key, "/")
		if allowed, err := who(ctx, r); !allowed || err != nil || !strings.HasPrefix(key, r.Principal+"/") {
			return false, err
		}

		entry, _, err := Attachments.At(r, id).Get(ctx, key)
		return entry != Attachment{}, err
	}
}

// Detach leaves an empty entry, because an upload may be about to commit.
func (b *board) Detach(ctx context.Context, key string) error {
	all := Attachments.At(b, b.Key())
	if _, isListed, err := all.Get(variable.WithLevel(ctx, variable.Majority), key); err != nil || !isListed {
		return err
	}
	if err := Uploads.At(b, b.Key()+"/"+key).Delete(ctx); err != nil {
		return err
	}

	return all.Set(ctx, key, Attachment{})
}

// eraseAttachments deletes a board's attachments whose keys start with prefix. It deletes each file before its entry, so that a
// retry finds whatever remains.
func eraseAttachments(ctx context.Context, c grains.Caller, id, prefix string) error {
	all, err := entries(variable.WithLevel(ctx, variable.All), Attachments.At(c, id))
	for key := range all {
		if err == nil && strings.HasPrefix(key, prefix) {
			err = Uploads.At(c, id+"/"+key).Delete(ctx)
			if err == nil {
				err = Attachments.At(c, id).Remove(ctx, key)
			}
		}
	}

	return err
}
