package input

import (
	"io"
	"os"
	"path/filepath"
)

// IsStream reports whether a command must write into the file at path, and must not replace or
// rename it. That holds for a pipe, a device, a socket, a descriptor such as /dev/fd/3, and a link
// to one of these or to one of the command's outputs.
func IsStream(path string, outputs ...io.Writer) bool {
	const special = os.ModeNamedPipe | os.ModeDevice | os.ModeSocket
	if info, err := os.Stat(path); err == nil && info.Mode()&special != 0 {
		return true
	}
	if _, err := os.Readlink(path); err == nil {
		for _, w := range outputs {
			if LeadsTo(path, w) {
				return true
			}
		}
	}
	return isDescriptor(path)
}

// LeadsTo reports whether w is an open file, and path resolves to that file.
func LeadsTo(path string, w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && resolvesTo(path, info)
}

func resolvesTo(path string, file os.FileInfo) bool {
	info, err := os.Stat(path)
	return err == nil && os.SameFile(info, file)
}

// maxLinks ends the search in a loop of links.
const maxLinks = 40

// isDescriptor reports whether path is an entry of /dev/fd, or a link to one.
func isDescriptor(path string) bool {
	descriptors, err := os.Stat("/dev/fd")
	for i := 0; i < maxLinks && err == nil; i++ {
		dir, _ := filepath.Split(path) // Dir and Join would remove ".." without regard to links
		if resolvesTo(dir+".", descriptors) {
			return true
		}
		path, err = os.Readlink(path)
		if !filepath.IsAbs(path) {
			path = dir + path
		}
	}
	return false
}
