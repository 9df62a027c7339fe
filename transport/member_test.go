package transport

// setup describes a transport and its fake member. By default, that member is like unattached's.
type setup struct {
	Config
	Handler      Handler
	Resolve      func(id string) (string, bool)
	CheckPeer    func(Identity) error
	CheckVote    func(lastLogIndex uint64) error
	Term         func() (uint64, bool)
	Voter        func() string
	OverQuota    func() bool
	SetOverQuota func(bool)
	Overloaded   func() bool
}

func newSetup(cfg Config) setup {
	var plain plainRaft
	return setup{
		Config:       cfg,
		Resolve:      plain.Resolve,
		CheckPeer:    plain.CheckPeer,
		CheckVote:    plain.CheckVote,
		Term:         plain.Term,
		Voter:        plain.Voter,
		OverQuota:    plain.OverQuota,
		SetOverQuota: plain.SetOverQuota,
		Overloaded:   unattached().Overloaded,
	}
}

// attached returns a new transport with its fake member.
func attached(s setup) (*Transport, error) {
	t, err := New(s.Config)
	if err != nil {
		return nil, err
	}
	fake := fakeMember{s: &s}
	t.Attach(Member{
		Handler:    s.Handler,
		Roster:     fake,
		Node:       fake,
		Disks:      fake,
		ProbeReply: func() ProbeReply { return ProbeReply{} },
		Overloaded: s.Overloaded,
	})
	return t, nil
}

// fakeMember answers with the functions of a setup.
type fakeMember struct {
	plainRaft
	s *setup
}

func (m fakeMember) Resolve(id string) (string, bool) { return m.s.Resolve(id) }
func (m fakeMember) CheckPeer(id Identity) error      { return m.s.CheckPeer(id) }
func (m fakeMember) CheckVote(last uint64) error      { return m.s.CheckVote(last) }
func (m fakeMember) Term() (uint64, bool)             { return m.s.Term() }
func (m fakeMember) Voter() string                    { return m.s.Voter() }
func (m fakeMember) OverQuota() bool                  { return m.s.OverQuota() }
func (m fakeMember) SetOverQuota(over bool)           { m.s.SetOverQuota(over) }
