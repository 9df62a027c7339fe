package membership

import "github.com/replkv/replkv/kv"

// This file keeps the addresses that a member was told when it joined, until it has data. Only
// those addresses let it tell its cluster from a copy of that cluster; see environment.consult.

// saveAddresses must precede the record that this member has joined.
func (mgr *Manager) saveAddresses(members []kv.Member) error {
	if !mgr.awaitsData() {
		return nil
	}
	return mgr.cfg.Dir.SaveAddresses(members)
}

// trustAddresses records where the other members are. The member must belong to a cluster.
func (mgr *Manager) trustAddresses(members []kv.Member) {
	for _, m := range members {
		if m.ID != mgr.cfg.ID {
			mgr.peers.RecordAddr(m.ID, m.Addr)
		}
	}
}

// loadAddresses restores after a start what the member knew when it joined.
func (mgr *Manager) loadAddresses() {
	members, found, err := mgr.cfg.Dir.Addresses()
	mgr.hasAddressFile.Store(found)
	switch {
	case !mgr.awaitsData():
	case err != nil:
		mgr.cfg.Logger.Warn("could not read the addresses that this member was given when it joined, so it may not recognize a copy of its cluster", "error", err)
	default:
		mgr.trustAddresses(members)
	}
}

// addressesObsolete reports whether the file of addresses can be deleted after the next flush.
func (mgr *Manager) addressesObsolete() bool { return mgr.hasAddressFile.Load() && !mgr.awaitsData() }

func (mgr *Manager) deleteAddresses() error {
	err := mgr.cfg.Dir.DeleteAddresses()
	mgr.hasAddressFile.Store(err != nil)
	return err
}
