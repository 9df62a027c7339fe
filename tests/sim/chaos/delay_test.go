//go:build linux

package chaos

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unsafe"
)

// The kernel may lack netem, so this file contains its own way to delay packets. A process in the
// member's network namespace reads the member's outgoing packets from a tun device, holds each of
// them for a while, and then sends it through eth0. Jitter reorders the packets. When the process
// exits, the device and its routes disappear.

const delayDevice = "slow0"

// delayed is a fault that delays a member's packets.
type delayed struct {
	n            *node
	base, jitter time.Duration
	clients      bool // also delay packets to clients
	cmd          *exec.Cmd
	ended        chan struct{}
}

func someDelay(n *node, rng *rand.Rand) fault {
	base := between(rng, 5*ms, 150*ms)
	return &delayed{n: n, base: base, jitter: between(rng, 0, base), clients: rng.IntN(2) == 0}
}

func (f *delayed) begin() error {
	f.cmd, f.ended = f.n.child(os.Args[0], fmt.Sprint(f.base.Microseconds()), fmt.Sprint(f.jitter.Microseconds())), make(chan struct{})
	f.cmd.Env = append(os.Environ(), roleEnv+"=delay")
	f.cmd.Stderr = os.Stderr
	if err := launch(f.cmd, func(error) { close(f.ended) }); err != nil {
		f.cmd = nil
		return err
	}
	// Routes for the two halves of the network take precedence over eth0's route, because they are
	// more specific.
	halves := []string{".0/25"}
	if f.clients {
		halves = append(halves, ".128/25")
	}
	src := fmt.Sprintf("%s.%d", f.n.l.subnet, f.n.id)
	return eventually(3*time.Second, func() error {
		for _, half := range halves {
			if _, err := f.n.inside("ip", "route", "replace", f.n.l.subnet+half, "dev", delayDevice, "src", src); err != nil {
				return err
			}
		}
		return nil
	})
}

func (f *delayed) end() error {
	if f.cmd != nil {
		f.cmd.Process.Kill()
		<-f.ended
	}
	return nil
}

// delay is the main function of the process that delays packets.
func delay(args []string) int {
	if err := pump(args); err != nil {
		fmt.Fprintln(os.Stderr, "delay:", err)
	}
	return 1
}

func pump(args []string) error {
	base, err := strconv.Atoi(args[0])
	if err != nil {
		return err
	}
	jitter, err := strconv.Atoi(args[1])
	if err != nil {
		return err
	}
	tun, err := openTun()
	if err != nil {
		return err
	}
	wire, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_RAW, syscall.IPPROTO_RAW) // raw socket; the packets include their IP headers
	if err != nil {
		return err
	}
	if err := syscall.SetsockoptString(wire, syscall.SOL_SOCKET, syscall.SO_BINDTODEVICE, "eth0"); err != nil {
		return err
	}
	for {
		packet := make([]byte, 2048)
		n, err := syscall.Read(tun, packet)
		if err != nil {
			return err
		}
		if packet = packet[:n]; n < 20 || packet[0]>>4 != 4 {
			continue
		}
		to := syscall.SockaddrInet4{Addr: [4]byte(packet[16:20])}
		time.AfterFunc(time.Duration(base+rand.IntN(jitter+1))*time.Microsecond, func() {
			syscall.Sendto(wire, packet, 0, &to) // if this fails, the packet is lost, as on a real network
		})
	}
}

func openTun() (int, error) {
	fd, err := syscall.Open("/dev/net/tun", syscall.O_RDWR|syscall.O_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	var req [40]byte // struct ifreq
	copy(req[:], delayDevice)
	*(*uint16)(unsafe.Pointer(&req[syscall.IFNAMSIZ])) = syscall.IFF_TUN | syscall.IFF_NO_PI
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, uintptr(fd), syscall.TUNSETIFF, uintptr(unsafe.Pointer(&req))); errno != 0 {
		return 0, fmt.Errorf("TUNSETIFF: %w", errno)
	}
	_, err = run("ip", strings.Fields("link set "+delayDevice+" up")...)
	return fd, err
}
