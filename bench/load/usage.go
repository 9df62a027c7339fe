package load

import (
	"bytes"
	"os"
	"runtime"
	"strconv"
	"syscall"
	"time"
)

// used contains the resources used by the process. Values that the platform does not report are 0.
type used struct {
	cpu     time.Duration // user and system time
	machine time.Duration // processor time used by the whole machine; see MachineCPU
	written int64         // bytes written to disk
	mallocs uint64
	peak    int64 // peak resident memory in bytes since resetPeak
}

func usage() used {
	var ru syscall.Rusage
	var ms runtime.MemStats
	runtime.ReadMemStats(&ms)
	u := used{machine: MachineCPU(), mallocs: ms.Mallocs,
		written: procField("/proc/self/io", "write_bytes:"), peak: procField("/proc/self/status", "VmHWM:") << 10}
	if syscall.Getrusage(syscall.RUSAGE_SELF, &ru) == nil {
		u.cpu = time.Duration(ru.Utime.Nano() + ru.Stime.Nano())
	}
	return u
}

// resetPeak resets the peak of the resident memory. If the platform does not support this, the
// reported peak is the highest value since the process started.
func resetPeak() { _ = os.WriteFile("/proc/self/clear_refs", []byte("5"), 0) }

// MachineCPU returns how long the machine's processors have been busy in total, including time
// taken by a hypervisor, or 0 if the platform does not report it.
func MachineCPU() time.Duration {
	b, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0
	}
	line, _, _ := bytes.Cut(b, []byte("\n"))
	return busy(bytes.Fields(line))
}

// busy adds up the fields in the first line of /proc/stat, except idle and iowait. The line
// contains "cpu", followed by user, nice, system, idle, iowait, irq, softirq and steal in
// hundredths of a second.
func busy(fields [][]byte) time.Duration {
	const idle, iowait, steal = 4, 5, 8
	if len(fields) <= steal || string(fields[0]) != "cpu" {
		return 0
	}
	var sum int64
	for i := 1; i <= steal; i++ {
		if n, err := strconv.ParseInt(string(fields[i]), 10, 64); err == nil && i != idle && i != iowait {
			sum += n
		}
	}
	return time.Duration(sum) * 10 * time.Millisecond
}

// procField returns the number after name in a file under /proc, or 0 if there is none.
func procField(file, name string) int64 {
	b, err := os.ReadFile(file)
	if err != nil {
		return 0
	}
	for line := range bytes.Lines(b) {
		if rest, ok := bytes.CutPrefix(line, []byte(name)); ok {
			if f := bytes.Fields(rest); len(f) > 0 {
				n, _ := strconv.ParseInt(string(f[0]), 10, 64)
				return n
			}
		}
	}
	return 0
}

// PeakOf returns the peak of another process's resident memory in bytes, or 0 if it is not known.
func PeakOf(pid int) int64 { return procField("/proc/"+strconv.Itoa(pid)+"/status", "VmHWM:") << 10 }
