package main

// formatsHelp is the part of the main help that applies to the input and output of all commands.
const formatsHelp = `The command line overrides the environment, and both override the file of --config.

Input:
  durations    500ms, 1h30m, 7d, 2w or "2 hours". A number needs a unit.
  numbers      Decimal without commas, also with leading zeros, or after 0x, 0o or 0b. A negative
               revision, count or --timeout is refused. 0 selects the default, but set --if-revision 0
               requires an absent key, and restore, copy and archive verify refuse --revision 0.
  sizes        Bytes, or with a unit. 8GiB, 8Gi and 8G are powers of 1024, and 8GB is a power of 1000.
  addresses    host:port, in any letter case, also after http://, https://, tcp://, grpc:// or grpcs://.
               https and grpcs need a secret or certificates. Separate several by commas, semicolons
               or spaces.
  text files   UTF-8, or UTF-16 with a byte order mark, and with any line ends. A file of settings,
               secrets or certificates may have up to 4 MiB.
  paths        ~ is the home directory, also in an archive's credentials-file.
  variables    Spaces and quotes around a value in the environment are dropped.

Output:
  Keys and values are quoted as in Go if they are not printable or begin with a quote. Pass such a key
  to get or del with --quoted. get writes the exact bytes to a pipe or a file, and leaves newlines and
  tabs as they are on a terminal. Addresses and directories in tables are also quoted if they contain a
  space. Errors and JSON have escapes for characters that are not printable. Suggested commands are
  quoted for a POSIX shell.

  Only their owner can read the files of backup, blob get and debug bundle. "backup -" and blob get
  refuse a terminal.`

// configHelp is the part of the help of serve that describes the syntax of its file.
const configHelp = `The file of --config has one "name = value" in each line, and accepts these forms too:
  # text, ; text, // text                       a comment, on its own line or after a space
  name: value, --name=value, REPLKV_NAME=value  the same as name = value
  $NAME, ${NAME}, %NAME%                        a variable of the environment, which must not be empty
  "text"                                        with Go's escapes, and with variables
  'text'                                        exactly this text
  yes, on, no, off                              the value of a switch

Expanding a value must not move a member away from its data. If a member's directory or token has the
unexpanded text, such as a directory that is named ~, the command refuses to start, and prints how to
write that text.`
