// Fuzzes the formats of other hypervisors that `vm import` reads: descriptors, archives, disk
// headers and FAT.
#include "runtime/base/text/utf8.hpp"
#include "runtime/imports/description.hpp"
#include "runtime/imports/disk_format.hpp"
#include "runtime/imports/efi_loader.hpp"
#include "runtime/imports/swtpm_state.hpp"
#include "runtime/imports/tar.hpp"
#include "runtime/imports/text.hpp"
#include "tests/fuzz/fuzz.hpp"
#include "tests/unit/imports/samples.hpp"

namespace blixard::fuzz {
namespace {

/// All strings must be valid UTF-8, because Protobuf rejects a whole message for one invalid
/// string.
void check_descriptor(std::string_view bytes) {
  CHECK(is_utf8(imports::decoded(bytes).value_or("")));
  const auto d = imports::describe(bytes);
  if (!d) {
    CHECK(!d.error().message.empty());
    return;
  }
  CHECK(is_utf8(d->name) && is_utf8(d->notes));
  CHECK(d->disks.size() <= imports::disks_max && d->cards.size() <= imports::cards_max);
  CHECK(d->remarks.size() <= imports::remarks_max && d->problems.size() <= imports::remarks_max);
  for (const auto& r : d->remarks) CHECK(is_utf8(r.what) && is_utf8(r.was));
  for (const auto& p : d->problems) CHECK(is_utf8(p.message) && is_utf8(p.hint));
  for (const auto& card : d->cards) CHECK(is_utf8(card.model) && is_utf8(card.network));
}

void check_file(const formats::readable& file) {
  if (const auto header = imports::header_of(file, imports::format_of(file)))
    CHECK(header->bytes != 0 && header->bytes <= imports::disk_max_bytes);
  if (const auto members = imports::members_of(file))
    for (const auto& m : *members) CHECK(m.offset <= file.size && m.bytes <= file.size - m.offset);
  (void)imports::extents_of(file);
  (void)imports::may_be_raw(file);
  (void)imports::swtpm_state_in(file);
  if (const auto loader = imports::find_loader(file)) CHECK(is_utf8(loader->path));
}

/// Returns a disk with an EFI partition at sector 1, whose FAT has a directory \EFI that contains
/// itself.
std::string smallest_disk() {
  std::string out(5 * 512, '\0');
  out[450] = '\xef';
  out[454] = 1;
  out.replace(510, 2, "\x55\xaa");
  for (const std::size_t at : {13U, 14U, 16U, 22U}) out[512 + at] = 1;
  out[512 + 12] = 2;
  out[512 + 17] = out[512 + 19] = 16;
  for (const std::size_t directory : {3U * 512, 4U * 512}) {
    out.replace(directory, 12, "EFI        \x10");
    out[directory + 26] = 2;
  }
  return out;
}

}  // namespace

void one(input in) {
  const slice bytes = whole(in.rest());
  check_descriptor(bytes.text());
  check_file(formats::in_memory(bytes.text()));
}

std::vector<std::string> examples() {
  namespace samples = imports::samples;
  std::vector<std::string> out{smallest_disk(),
                               "createType=\"vmfs\"\nRW 8 FLAT \"a\" 0\nRW 8 ZERO\n"};
  for (const auto text :
       {samples::ovf, samples::virtualbox, samples::vmx, samples::proxmox, samples::libvirt})
    out.emplace_back(text);
  for (const auto* mark : {"KDMV", "QFI\xfb", "conectix", "vhdxfile"})
    out.push_back(mark + std::string(1024, '\0'));
  return out;
}

}  // namespace blixard::fuzz
