#include "runtime/vm/qemu/firmware_disk.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <optional>
#include <sstream>
#include <string_view>
#include <utility>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/file_io.hpp"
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
  firmware_settings made_for;
  bool is_staged = false;  // the variables are complete at `staged_at`, and possibly only there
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

/// The changes that this start has to make.
struct firmware_work {
  bool resets = false;
  bool renews_keys = false;
  bool changes_mode = false;
};

firmware_work work_for(const firmware_settings& desired, const std::optional<firmware_note>& note,
                       bool is_blank) {
  const auto had = note ? note->made_for : firmware_settings{};
  const auto is_due = [](std::uint64_t wanted, std::uint64_t done) {
    return wanted != 0 && wanted != done;
  };
  return {.resets = is_blank || is_due(desired.variables_index, had.variables_index),
          .renews_keys = is_due(desired.keys_index, had.keys_index),
          .changes_mode = !note || had.secure != desired.secure};
}

/// Installs the secure boot keys. Existing keys are kept, including those of an imported machine.
tl::expected<void, error> install_keys(uefi_variables& variables, bool renews,
                                       const std::string& keys) {
  const bool is_first = !variables.has_keys();
  if (is_first) {
    const auto usual = read_file(keys).and_then(uefi_variables::read);
    if (!usual || !usual->has_keys())
      return tl::unexpected(make_error(errc::unsupported,
                                       keys + " has no keys for secure boot" +
                                           (usual ? std::string{} : ": " + usual.error().message),
                                       "reinstall the package ovmf"));
    variables.copy_keys_from(*usual);
  }
  if (is_first || renews)
    for (const auto& key : keys_of_2023()) variables.trust(key.list, key.certificate);
  return {};
}

class firmware_file {
 public:
  firmware_file(unique_fd fd, const std::string& path) : fd_(std::move(fd)), path_(path) {}

  [[nodiscard]] tl::expected<void, error> update(const firmware_settings& desired,
                                                 const std::string& keys) const;

 private:
  [[nodiscard]] tl::expected<std::string, error> read_at(std::size_t at, std::size_t size) const {
    auto out = read_text_at(fd_.get(), at, size, "cannot read " + path_);
    if (out) out->resize(size);
    return out;
  }

  /// Writes and syncs.
  [[nodiscard]] tl::expected<void, error> write_at(std::size_t at, std::string_view bytes) const {
    const auto what = "cannot write " + path_;
    return blixard::write_at(fd_.get(), at, bytes, what).and_then([&] {
      return sync_data(fd_.get(), what);
    });
  }

  /// Replaces the variables with the staged ones. Idempotent.
  [[nodiscard]] tl::expected<void, error> take_staged(const firmware_settings& made_for) const {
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

tl::expected<void, error> firmware_file::update(const firmware_settings& desired,
                                                const std::string& keys) const {
  const auto note = read_at(note_at, sector_bytes).map(note_in);
  if (!note) return tl::unexpected(note.error());
  if (*note && (*note)->is_staged)
    if (auto taken = take_staged((*note)->made_for); !taken) return taken;
  const auto store = read_at(0, uefi_store_bytes);
  if (!store) return tl::unexpected(store.error());
  const auto work = work_for(desired, *note, store->find_first_not_of('\0') == std::string::npos);
  if (!work.resets && !work.renews_keys && !work.changes_mode) return {};

  const auto unusable = [](const error& why) {
    return tl::unexpected(
        make_error(errc::invalid_state, "its UEFI variables cannot be changed: " + why.message));
  };
  auto variables = work.resets ? uefi_variables{} : uefi_variables::read(*store);
  if (!variables) return unusable(variables.error());
  if (!desired.secure)
    variables->copy_keys_from({});  // or even the plain OVMF build would check signatures
  else if (auto given = install_keys(*variables, work.renews_keys, keys); !given)
    return given;
  const auto flash = variables->bytes();
  if (!flash) return unusable(flash.error());
  return write_at(staged_at, std::string_view{*flash}.substr(0, uefi_store_bytes))
      .and_then([&] {
        return write_at(note_at, note_text({desired, true}));
      })
      .and_then([&] { return take_staged(desired); });
}

}  // namespace

tl::expected<void, error> update_firmware_disk(const std::string& path,
                                               const firmware_settings& desired,
                                               const std::string& keys) {
  unique_fd fd{::open(path.c_str(), O_RDWR | O_CLOEXEC)};
  if (!fd) return tl::unexpected(system_error("cannot open " + path));
  return firmware_file{std::move(fd), path}.update(desired, keys);
}

}  // namespace blixard::vm
