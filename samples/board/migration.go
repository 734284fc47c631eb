package board

// TeamV1 is the state that the first version of the application stored for a board.
//
//grain:was Team
type TeamV1 struct {
	Name    string
	Members []string // the first member is the owner
}

// giveRoles converts a TeamV1 to a Team. There is no reverse migration, because the first version would lose the record of who
// has paid. Stop all silos for this upgrade.
//
//grain:migrate
func giveRoles(old TeamV1) Team {
	t := Team{Name: old.Name, Roles: map[string]Role{}, Plan: Free}
	for i, user := range old.Members {
		t.Roles[user] = Editor
		if i == 0 {
			t.Roles[user] = Owner
		}
	}

	return t
}
