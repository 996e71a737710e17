# Bash completion for blixard. The program itself supplies the candidates.
_blixard() {
  local line=${COMP_LINE:0:COMP_POINT} word
  mapfile -t COMPREPLY < <("$1" complete "${line#*[[:space:]]}" 2>/dev/null)
  # If a word contains a colon, bash replaces only the text after it.
  word=${line##*[[:space:]]}
  [[ $word != *:* ]] || COMPREPLY=("${COMPREPLY[@]#"${word%:*}:"}")
}
complete -o bashdefault -o default -F _blixard blixard
