#include "runtime/vm/qemu/firmware_disk.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <optional>
#include <sstream>
#include <string_view>
#include <utility>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/vm/qemu/secure_boot_keys.hpp"
#include "runtime/vm/qemu/uefi_variables.hpp"

namespace blixard::vm {
namespace {

constexpr std::size_t sector_bytes = 512;
constexpr std::size_t note_at = uefi_flash_bytes;
constexpr std::size_t staged_at = 768 * 1024;
static_assert(note_at % sector_bytes == 0 && note_at + sector_bytes <= staged_at);
static_assert(staged_at + uefi_store_bytes <= 1024 * 1024);
constexpr const char* note_mark = "blixard-uefi";

struct firmware_note {
  firmware_wish made_for;
  bool is_staged = false;  // those variables are whole at `staged_at`, and maybe only there
};

std::string note_text(const firmware_note& note) {
  std::ostringstream out;
  out << note_mark << ' ' << note.is_staged << ' ' << note.made_for.secure << ' '
      << note.made_for.keys_index << ' ' << note.made_for.variables_index << '\n';
  auto text = out.str();
  text.resize(sector_bytes);
  return text;
}

std::optional<firmware_note> note_in(const std::string& sector) {
  std::istringstream in{sector};
  std::string mark;
  firmware_note out;
  in >> mark >> out.is_staged >> out.made_for.secure >> out.made_for.keys_index >>
      out.made_for.variables_index;
  return in && mark == note_mark ? std::optional{out} : std::nullopt;
}

/// What a start has to do.
struct firmware_work {
  bool begins_again = false;
  bool renews_keys = false;
  bool changes_mode = false;
};

firmware_work work_for(const firmware_wish& wish, const std::optional<firmware_note>& note,
                       bool is_blank) {
  const auto had = note ? note->made_for : firmware_wish{};
  const auto is_due = [](std::uint64_t wanted, std::uint64_t done) {
    return wanted != 0 && wanted != done;
  };
  return {.begins_again = is_blank || is_due(wish.variables_index, had.variables_index),
          .renews_keys = is_due(wish.keys_index, had.keys_index),
          .changes_mode = !note || had.secure != wish.secure};
}

/// Keys that it has stay, also those of an imported machine.
tl::expected<void, error> give_keys(uefi_variables& variables, bool renews,
                                    const std::string& keys) {
  const bool is_first = !variables.has_keys();
  if (is_first) {
    const auto usual = read_file(keys).and_then(uefi_variables::read);
    if (!usual || !usual->has_keys())
      return tl::unexpected(make_error(errc::unsupported,
                                       keys + " has no keys for secure boot" +
                                           (usual ? std::string{} : ": " + usual.error().message),
                                       "install the package ovmf again"));
    variables.take_keys_of(*usual);
  }
  if (is_first || renews)
    for (const auto& key : keys_of_2023()) variables.trust(key.list, key.certificate);
  return {};
}

class firmware_file {
 public:
  firmware_file(unique_fd fd, const std::string& path) : fd_(std::move(fd)), path_(path) {}

  [[nodiscard]] tl::expected<void, error> fit(const firmware_wish& wish,
                                              const std::string& keys) const;

 private:
  [[nodiscard]] tl::expected<std::string, error> read_at(std::size_t at, std::size_t size) const {
    std::string out(size, '\0');
    if (::pread(fd_.get(), out.data(), size, static_cast<off_t>(at)) < 0)
      return tl::unexpected(system_error("cannot read " + path_));
    return out;
  }

  /// Durable on return.
  [[nodiscard]] tl::expected<void, error> write_at(std::size_t at, std::string_view bytes) const {
    const auto written = ::pwrite(fd_.get(), bytes.data(), bytes.size(), static_cast<off_t>(at));
    if (written >= 0 && static_cast<std::size_t>(written) != bytes.size())
      return tl::unexpected(system_error("cannot write " + path_, ENOSPC));
    if (written < 0 || ::fdatasync(fd_.get()) != 0)
      return tl::unexpected(system_error("cannot write " + path_));
    return {};
  }

  /// What is staged takes the place of the variables; also again.
  [[nodiscard]] tl::expected<void, error> take_staged(const firmware_wish& made_for) const {
    const auto staged = read_at(staged_at, uefi_store_bytes);
    if (!staged) return tl::unexpected(staged.error());
    const auto rest = uefi_variables{}.bytes().value().substr(uefi_store_bytes);
    return write_at(0, *staged + rest).and_then([&] {
      return write_at(note_at, note_text({made_for, false}));
    });
  }

  const unique_fd fd_;
  const std::string& path_;
};

tl::expected<void, error> firmware_file::fit(const firmware_wish& wish,
                                             const std::string& keys) const {
  const auto note = read_at(note_at, sector_bytes).map(note_in);
  if (!note) return tl::unexpected(note.error());
  if (*note && (*note)->is_staged)
    if (auto taken = take_staged((*note)->made_for); !taken) return taken;
  const auto store = read_at(0, uefi_store_bytes);
  if (!store) return tl::unexpected(store.error());
  const auto work = work_for(wish, *note, store->find_first_not_of('\0') == std::string::npos);
  if (!work.begins_again && !work.renews_keys && !work.changes_mode) return {};

  const auto unusable = [](const error& why) {
    return tl::unexpected(
        make_error(errc::invalid_state, "its UEFI variables cannot be changed: " + why.message));
  };
  auto variables = work.begins_again ? uefi_variables{} : uefi_variables::read(*store);
  if (!variables) return unusable(variables.error());
  if (!wish.secure)
    variables->take_keys_of({});  // else the other OVMF checks signatures, too
  else if (auto given = give_keys(*variables, work.renews_keys, keys); !given)
    return given;
  const auto flash = variables->bytes();
  if (!flash) return unusable(flash.error());
  return write_at(staged_at, std::string_view{*flash}.substr(0, uefi_store_bytes))
      .and_then([&] {
        return write_at(note_at, note_text({wish, true}));
      })
      .and_then([&] { return take_staged(wish); });
}

}  // namespace

tl::expected<void, error> fit_firmware_disk(const std::string& path, const firmware_wish& wish,
                                            const std::string& keys) {
  unique_fd fd{::open(path.c_str(), O_RDWR | O_CLOEXEC)};
  if (!fd) return tl::unexpected(system_error("cannot open " + path));
  return firmware_file{std::move(fd), path}.fit(wish, keys);
}

}  // namespace blixard::vm
