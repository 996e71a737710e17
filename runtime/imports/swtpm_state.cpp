#include "runtime/imports/swtpm_state.hpp"

namespace blixard::imports {

using formats::big;
using formats::little;

std::string swtpm_state_in(const formats::readable& file) {
  constexpr std::uint64_t state_max_bytes = 512 * 1024;
  constexpr std::uint64_t table_mark = 0x737774706d6c696e;  // "swtpmlin"
  constexpr std::uint64_t is_encrypted = 3;
  const auto table = file.read(0, 24);
  const auto begin = little(table, 0, 8) == table_mark ? little(table, 12, 4) : 0;
  // The header's fields are: version, minimum reader version, header size, flags, total size.
  const auto header = file.read(begin, 10);
  const auto bytes = big(header, 6, 4);
  if (big(header, 0, 1) != 2 || big(header, 2, 2) != 10 ||
      (big(header, 4, 2) & is_encrypted) != 0 || bytes <= header.size() || bytes > state_max_bytes)
    return {};
  auto state = file.read(begin, bytes);
  return state.size() == bytes ? state : std::string{};
}

}  // namespace blixard::imports
