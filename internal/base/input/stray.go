package input

import "strings"

// IsStray reports whether file systems, file managers or users of git leave a file of this name in
// a directory that is otherwise empty. A .git is not one of them, because it shows that the
// directory is a repository.
func IsStray(name string) bool {
	switch strings.ToLower(name) {
	case "lost+found", ".gitkeep", ".keep", ".gitignore", ".gitattributes", ".directory", ".hidden",
		".ds_store", ".localized", ".fseventsd", ".spotlight-v100", ".trashes", ".temporaryitems", "icon\r",
		"thumbs.db", "desktop.ini", "$recycle.bin", "system volume information":
		return true
	}
	return strings.HasPrefix(name, "._") || strings.HasPrefix(name, ".Trash-")
}
