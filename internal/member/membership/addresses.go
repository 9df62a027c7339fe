package membership

import "github.com/replkv/replkv/kv"

// This file keeps the addresses that a member was told when it joined, until it has data. Only
// those addresses let it tell its cluster from a copy of that cluster; see environment.consult.

// saveAddresses must precede the record that this member has joined.
func (g *Group) saveAddresses(members []kv.Member) error {
	if !g.awaitsData() {
		return nil
	}
	return g.cfg.Dir.SaveAddresses(members)
}

// trustAddresses records where the other members are. The member must belong to a cluster.
func (g *Group) trustAddresses(members []kv.Member) {
	for _, m := range members {
		if m.ID != g.cfg.ID {
			g.peers.FoundAt(m.ID, m.Addr)
		}
	}
}

// loadAddresses restores after a start what the member knew when it joined.
func (g *Group) loadAddresses() {
	members, found, err := g.cfg.Dir.Addresses()
	g.hasAddressFile.Store(found)
	switch {
	case !g.awaitsData():
	case err != nil:
		g.cfg.Logger.Warn("could not read the addresses that this member was given when it joined, so it may not recognize a copy of its cluster", "error", err)
	default:
		g.trustAddresses(members)
	}
}

// addressesObsolete reports whether the file of addresses can be deleted after the next flush.
func (g *Group) addressesObsolete() bool { return g.hasAddressFile.Load() && !g.awaitsData() }

func (g *Group) deleteAddresses() error {
	err := g.cfg.Dir.DeleteAddresses()
	g.hasAddressFile.Store(err != nil)
	return err
}
