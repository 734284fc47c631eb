package board

// TeamV1 is what a board of the first version has stored.
//
//grain:was Team
type TeamV1 struct {
	Name    string
	Members []string // the owner is the first
}

// giveRoles has no way back, because the first version would forget who has paid. So stop all silos for this upgrade.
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
