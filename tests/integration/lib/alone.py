"""Shell code with which a process VM detects that another run of the same VM is executing at the same time.

Each run creates a symbolic link to its directory, named after its pid. A run that is stopped, or whose control group
is frozen, does not count: its node has lost the lease, and another node may start the VM.
"""


def lines(prefix, on_overlap):
    """Returns the shell code. `prefix` is the path prefix of the links, in shell syntax; `on_overlap` is the command to
    run for each other run that is executing.
    """
    return f"""\
groups=$(sed -n 's/^[^ ]* [^ ]* [^ ]* [^ ]* \\([^ ]*\\) .* - cgroup2 .*/\\1/p' /proc/self/mountinfo)
computes() {{
  case $(sed -n 's/^State:[[:space:]]*//p' "/proc/$1/status" 2>/dev/null) in [RSD]*) ;; *) return 1 ;; esac
  # A shell whose child was stopped between vfork and exec stays in the kernel, with SIGSTOP (bit 18) pending.
  grep -qsE '^(Sig|Shd)Pnd:.*[4-7c-f]....$' "/proc/$1/status" && return 1
  ! grep -qs "frozen 1" "$groups$(sed -n 's/^0:://p' "/proc/$1/cgroup")/cgroup.events"
}}
ln -sfn "$PWD" "{prefix}.run.$$"
for run in "{prefix}".run.*; do
  other=${{run##*.}}
  [ "$other" = $$ ] || [ "$(readlink "/proc/$other/cwd")" != "$(readlink "$run")" ] && continue
  computes "$other" && {{ {on_overlap}; }}
done
"""
