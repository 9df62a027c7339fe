package boltlog

// Occupy starts a call that hangs until leave is called.
func Occupy(l *Log) (leave func()) {
	l.gate.Enter()
	return l.gate.Leave
}

// BreakDisk makes every later write fail. Reads still work.
func BreakDisk(l *Log) error { return l.file.os.Close() }

// CloseFile closes the file that a stalled Close has left open.
func CloseFile(l *Log) error { return l.closeFile() }
