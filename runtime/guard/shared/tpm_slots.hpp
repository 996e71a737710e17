// The state of a VM's TPM, as its disk `firmware` keeps it. Pure.
//
//   0           1 MiB       1.5 MiB     2 MiB
//   | variables | slot 0    | slot 1    |
//
//   slot:  0 the bytes BXTPM001   8 number u64   16 length u32   20 CRC32C u32   24 the state
//
// Numbers are little-endian; the checksum is over the 20 bytes before it and the state. The whole
// slot with the higher number counts. A change is written into the other slot, and once that is
// durable into this one, too. So a write that is torn leaves the state before it, and damage to one
// slot at rest brings no older state back.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace blixard::vm {

inline constexpr std::uint64_t tpm_area_at = std::uint64_t{1} << 20U;
inline constexpr std::size_t tpm_slot_bytes = std::size_t{512} << 10U;
inline constexpr std::size_t tpm_area_bytes = 2 * tpm_slot_bytes;
/// A TPM whose memory is full has less than half of it.
inline constexpr std::size_t tpm_state_max_bytes = tpm_slot_bytes - 24;

struct kept_tpm {
  enum class kind : std::uint8_t {
    nothing,  // no state was ever written whole
    whole,
    damaged,  // there was one
  };
  kind is = kind::nothing;
  std::string state;  // swtpm's file `tpm2-00.permall`
};

/// `area`: tpm_area_bytes from tpm_area_at on, here and below.
[[nodiscard]] kept_tpm read_tpm(std::string_view area);

struct tpm_write {
  std::size_t at = 0;  // in the area
  std::string bytes;   // whole blocks of 4 KiB
};

/// What brings the area nearer to holding `state`, of 1 to tpm_state_max_bytes; nothing: both slots
/// have it. All of `area` has to be durable, but for a write of this function that has failed.
[[nodiscard]] std::optional<tpm_write> next_tpm_write(std::string_view area,
                                                      std::string_view state);

/// An area that holds `state`, for a TPM that comes from elsewhere.
[[nodiscard]] std::string tpm_area_of(std::string_view state);

}  // namespace blixard::vm
