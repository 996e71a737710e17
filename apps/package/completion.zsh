#compdef blixard
# Zsh completion for blixard. The program itself supplies the candidates.
local -a found
found=("${(@f)$(${words[1]} complete "${(j: :)words[2,CURRENT]}" 2>/dev/null)}")
if [[ -n ${found[1]} ]]; then compadd -a found; else _files; fi
