// The `image` commands: definitions, requests and output. An image is a stored disk or ISO file
// from which VMs are created.
#include "runtime/cli/commands/data/image.hpp"

#include <algorithm>
#include <array>
#include <utility>

#include "messages/domain/file_ids.hpp"
#include "messages/domain/kept_states.hpp"
#include "messages/domain/objects.hpp"
#include "messages/domain/pools.hpp"
#include "runtime/base/text/checksum_list.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/access/access.hpp"
#include "runtime/cli/commands/vm/firmware.hpp"
#include "runtime/cli/commands/vm/first_boot.hpp"
#include "runtime/cli/commands/vm/vm_devices.hpp"
#include "runtime/cli/commands/vm/warm.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/model/known_images.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array image_arg{
    arg_spec{.name = "IMAGE", .kind = completes::listed, .choices = "image"}};
constexpr std::array add_flags{
    flag_spec{.name = "--on-node",
              .value = "FILE",
              .help = "import this file from the node's host instead of uploading one",
              .offered = offered_in::calls},
    flag_spec{.name = "--sha256",
              .value = "HEX",
              .help = "expected SHA-256 checksum; a URL requires --sha256, --sha512 or --sums"},
    flag_spec{.name = "--sha512", .value = "HEX", .help = "expected SHA-512 checksum"},
    flag_spec{.name = "--sums",
              .value = "FILE",
              .help = "local file that lists the image's checksum, such as SHA512SUMS",
              .kind = completes::file},
    flag_spec{.name = "--tenant",
              .value = "T",
              .help = "make the image visible only to users of this tenant",
              .kind = completes::name,
              .by_default = "all tenants"},
    flag_spec{.name = "--pool",
              .value = "POOL",
              .help = "store the image in this pool, on the nodes that have it",
              .kind = completes::listed,
              .choices = "pool",
              .by_default = "default"},
    time_limit};
constexpr std::array image_show_flags{which_tenant, stale};
constexpr std::array image_delete_flags{which_tenant};
constexpr std::array image_list_flags{of_tenant, limit, after, stale};

std::string known_image_names(const char* separator) {
  std::string out;
  for (const auto& one : model::known_images())
    out += (out.empty() ? "" : separator) + std::string{one.name};
  return out;
}

/// Returns null unless the command has no source, and the name of a vendor's image.
const model::known_image* vendor_image_of(const invocation& i) {
  return i.args.size() > 1 || i.has("--on-node") ? nullptr : model::find_known_image(i.arg(0));
}

checked check_image_name(const invocation& i) {
  const bool is_snapshot = i.spec->verb != "add" && snapshot_name::parse(i.arg(0));
  if (is_dns_label(i.arg(0)) || is_snapshot) return {};
  return refuse(build::quoted(i.arg(0)) + " is not the name of an image", label_hint(i.arg(0)));
}

/// Returns the expected checksum from --sha256, --sha512 or --sums, or an empty string if none is
/// given. `from` is the image's path or URL; its file name selects the line in a list of checksums.
tl::expected<std::string, error> checksum_of(const invocation& i, std::string_view from) {
  std::string out;
  for (const std::string_view flag : {"--sha256", "--sha512", "--sums"}) {
    const auto given = i.value(flag);
    if (!given) continue;
    if (!out.empty()) return refuse("use only one of --sha256, --sha512 or --sums");
    const bool is_file = flag == "--sums";
    const auto text = is_file ? text_of_file(i, flag, *given) : *given;
    if (!text) return tl::unexpected(text.error());
    const auto name = from.substr(from.rfind('/') + 1);
    auto sum = find_checksum(*text, name.substr(0, name.find('?')));
    if (!sum) {
      sum.error().message = build::quoted(*given) + " " + sum.error().message;
      return at_flag(flag, std::move(sum.error()));
    }
    out = *std::move(sum);
  }
  return out;
}

/// Validates the command line. The procedure in image_add.cpp does the actual work.
result add_image(const invocation& i, const request_context& c) {
  const auto wanted = image_to_add(i);
  if (!wanted) return tl::unexpected(wanted.error());
  pb::Query query;
  *query.mutable_job_start()->mutable_image() = *wanted;
  return make_request(frame_kind::local, query, c);
}

result delete_image(const invocation& i, const request_context& c) {
  if (auto ok = check_image_name(i); !ok) return tl::unexpected(ok.error());
  pb::Command command;
  command.set_image_delete(i.args[0]);
  command.set_tenant(i.value("--tenant").value_or(""));
  return propose(frame_kind::command, command, c);
}

result show_image(const invocation& i, const request_context& c) {
  if (auto ok = check_image_name(i); !ok) return tl::unexpected(ok.error());
  pb::Query query;
  query.set_image_show(i.args[0]);
  query.set_tenant(i.value("--tenant").value_or(""));
  return read_request(query, i, c);
}

result list_images(const invocation& i, const request_context& c) {
  const auto most = limit_flag(i);
  if (!most) return tl::unexpected(most.error());
  pb::Query query;
  query.mutable_image_list()->set_limit(*most);
  query.mutable_image_list()->set_after(i.value("--after").value_or(""));
  return read_request(query, i, c);
}

// ---------------------------------------------------------------- output

/// Removes the snapshots, which `snapshot list` shows instead.
pb::ImageItems without_snapshots(const pb::ImageItems& all) {
  pb::ImageItems out = all;
  auto& items = *out.mutable_items();
  items.erase(std::remove_if(items.begin(), items.end(),
                             [](const pb::Image& image) { return image.has_source(); }),
              items.end());
  return out;
}

std::string source_text(const pb::Image& image, const node_names& names) {
  const auto& source = image.source();
  const auto taken = (source.is_of_earlier_vm() ? "taken from an earlier VM " : "taken from VM ") +
                     shown_name(source.tenant(), source.vm());
  if (const auto memory = memory_text(image, names); !memory.empty()) return taken + " " + memory;
  return taken + (source.frozen() ? ", with the file systems frozen by the guest agent\n"
                                  : ", crash-consistent: no guest agent froze the file systems\n");
}

std::string provenance_text(const pb::SnapshotSource& source) {
  if (is_suspect(source))
    return "warning: " + suspect_warning("the snapshot", source.provenance()) + "\n";
  const auto& made_by = source.provenance();
  if (made_by.blixard().empty()) return {};
  return printable(
             "made by Blixard " + made_by.blixard() +
             (source.stopped() ? " while the VM was stopped" : " with QEMU " + made_by.qemu())) +
         "\n";
}

std::string images_text(const pb::ImageItems& images, const node_names& names) {
  if (images.items().empty()) return "no images\n";
  const bool has_tenants =
      std::ranges::any_of(images.items(), [](const auto& one) { return !one.tenant().empty(); });
  std::vector<std::string> titles{"IMAGE", ">DISK", ">FILE", "FORMAT", "NODES", "SHA256"};
  if (has_tenants) titles.emplace_back("TENANT");
  text_table table(std::move(titles));
  for (const auto& image : images.items()) {
    const auto& file = image.files(0);
    constexpr std::size_t digits_shown = 12;
    std::uint64_t disk_bytes = 0;
    std::uint64_t file_bytes = 0;
    for (const auto& one : image.files()) {
      disk_bytes += one.disk_bytes();
      file_bytes += one.bytes();
    }
    std::vector<std::string> cells{image.name(),
                                   format_size(disk_bytes),
                                   format_size(file_bytes),
                                   format_of(image),
                                   dash_if(file.nodes().empty(), names.of(file.nodes())),
                                   dash_if(kind_of_file(file.hash()) != file_kind::hashed,
                                           hex_encode(file.hash()).substr(0, digits_shown) +
                                               (file.sparse_digest() ? " (sparse)" : ""))};
    if (has_tenants) cells.push_back(dash_if(image.tenant().empty(), image.tenant()));
    table.add(std::move(cells));
  }
  std::string out = table.str();
  if (images.items_size() == 1)
    out += images.items(0).has_cd() ? cd_text(images.items(0)) : firmware_text(images.items(0));
  if (images.items_size() == 1 && images.items(0).has_source())
    out += source_text(images.items(0), names) + provenance_text(images.items(0).source());
  for (const auto& image : images.items())
    for (const auto& file : image.files())
      if (!file.damaged_on().empty())
        out += "warning: " + image.name() + " is damaged on node " + names.of(file.damaged_on()) +
               "\n";
  if (images.items_size() == 1 && !images.items(0).used_by().empty()) {
    out += "used by";
    for (const auto& vm : images.items(0).used_by()) out += " " + vm;
    out += "\n";
  }
  return out + truncation_note(images.truncated(), images.next());
}

json file_json(const pb::ImageFile& file) {
  return {
      {"sha256", hex_encode(file.hash())},
      {"bytes", file.bytes()},
      {"disk_bytes", file.disk_bytes()},
      {"format", file.format()},
      {"nodes", json(std::vector(file.nodes().begin(), file.nodes().end()))},
      {"disk", file.disk()},
      {"sparse_digest", file.sparse_digest()},
      {"hashed", kind_of_file(file.hash()) == file_kind::hashed},
      {"damaged_on", json(std::vector(file.damaged_on().begin(), file.damaged_on().end()))},
      {"has_checksum", kind_of_file(file.hash()) == file_kind::hashed || !file.checksum().empty()}};
}

}  // namespace

std::uint64_t space_of(const pb::Image& image) {
  std::uint64_t out = 0;
  for (const auto* files : {&image.files(), &image.memory_files()})
    for (const auto& file : *files)
      out += file.has_own_bytes()     ? file.own_bytes()
             : file.used_bytes() != 0 ? file.used_bytes()
                                      : file.bytes();
  return out;
}

json image_json(const pb::Image& image) {
  json files = json::array();
  for (const auto& file : image.files()) files.push_back(file_json(file));
  if (image.has_cd() && !files.empty()) files[0]["format"] = format_of(image);
  auto out =
      with_meta({{"name", image.name()},
                 {"created_ms", image.created_ms()},
                 {"files", std::move(files)},
                 {"firmware", firmware_id(image)},
                 {"cd", cd_json(image)},
                 {"memory", memory_json(image)},
                 {"used_by", json(std::vector(image.used_by().begin(), image.used_by().end()))},
                 {"snapshot_of", image.source().vm()},
                 {"vm_deleted", image.source().vm_deleted()},
                 {"earlier_vm", image.source().is_of_earlier_vm()},
                 {"expires_ms", expiry_ms_of(image)},
                 {"frozen", image.source().frozen()},
                 {"space_bytes", space_of(image)},
                 {"tenant", image.has_source() ? image.source().tenant() : image.tenant()}},
                meta_of(image));
  return image.has_source() ? with_provenance(std::move(out), image.source()) : out;
}

tl::expected<pb::ImageImport, error> image_to_add(const invocation& i) {
  if (auto ok = check_image_name(i); !ok) return tl::unexpected(ok.error());
  pb::ImageImport out;
  out.set_name(i.args[0]);
  const auto owner = i.value("--tenant").value_or(std::string{star});
  if (auto ok = check_name_or_star("--tenant: ", owner); !ok) return tl::unexpected(ok.error());
  if (owner != star) out.set_tenant(owner);
  const auto pool = i.value("--pool").value_or(std::string{default_pool});
  if (!is_dns_label(pool))
    return refuse_value("--pool", build::quoted(pool) + " is not a name", label_hint(pool));
  out.set_pool(stored_pool(pool));
  const auto* vendor = vendor_image_of(i);
  const auto from = vendor == nullptr ? std::string{i.arg(1)}
                                      : "https://" + std::string{vendor->directory} + "/" +
                                            std::string{vendor->file};
  if (vendor != nullptr) out.set_checksum_file(std::string{vendor->checksum_file});
  const bool is_url = from.starts_with("http://") || from.starts_with("https://");
  const auto on_node = i.value("--on-node");
  if (from.empty() == !on_node)
    return refuse("specify exactly one source: a local file, a URL, or --on-node FILE",
                  "such as image add mine ./mine.qcow2; these names need no source: " +
                      known_image_names(", "));
  if (on_node && !on_node->starts_with('/'))
    return refuse_value("--on-node", build::quoted(*on_node) + " is not an absolute path",
                        "the file is on the node's host, so its path must start with /");
  const auto sum = checksum_of(i, on_node.value_or(from));
  if (!sum) return tl::unexpected(sum.error());
  out.set_hash(*sum);
  if (is_url && out.hash().empty() && vendor == nullptr)
    return refuse(
        "a URL needs --sha256 or --sha512",
        "the image's publisher lists the checksum; --sums reads it from a file such as SHA512SUMS");
  out.set_stack(i.conditions.stack);
  if (is_url) out.set_url(from);
  if (on_node) out.set_path(*on_node);
  return out;
}

const resource& image_resource() {
  static const auto known_names = known_image_names("|");
  static const std::array add_args{
      arg_spec{.name = "IMAGE", .kind = completes::name, .choices = known_names},
      arg_spec{.name = "FILE|URL", .kind = completes::file, .optional = true}};
  static const resource all{
      .commands = {{"image", "add", add_args, add_flags,
                    "add a known image by name, or a qcow2, raw or ISO file or URL",
                    "image add debian12 ./debian.qcow2",
                    contract::change(harmless, "Image").waits().uploads(1), action::request,
                    add_image, make_image_add},
                   {"image", "show", image_arg, image_show_flags,
                    "show an image, its nodes and the VMs that use it", "image show debian12",
                    contract::read("Image"), action::request, show_image},
                   {"image", "list", no_args, image_list_flags, "list all images", "image list",
                    contract::read("ImageList"), action::request, list_images},
                   {"image", "delete", image_arg, image_delete_flags,
                    "delete an image that no VM uses", "image delete debian12",
                    contract::log_entry(destroys("The image is deleted permanently.")),
                    action::request, delete_image}},
      .views = {{pb::Answer::kImagesFieldNumber,
                 [](const command_result& r, const invocation& inv, std::size_t) {
                   const auto& images = r.answer->images();
                   return images_text(inv.spec->verb == "list" ? without_snapshots(images) : images,
                                      inv.names());
                 },
                 [](const command_result& r, const invocation* inv) {
                   const auto& images = r.answer->images();
                   if (inv != nullptr && inv->spec->verb != "list" && images.items_size() == 1)
                     return image_json(images.items(0));
                   return page_json("images", without_snapshots(images).items(), image_json,
                                    images.truncated(), images.next());
                 }}}};
  return all;
}

std::optional<snapshot_name> parse_snapshot_arg(const invocation& i, std::string_view text) {
  const auto slash = text.find('/');
  const bool names_tenant = slash != std::string_view::npos;
  const auto rest = names_tenant ? text.substr(slash + 1) : text;
  auto out = snapshot_name::parse(rest);
  if (!out || rest.find('/') != std::string_view::npos) return std::nullopt;
  out->tenant = names_tenant ? std::string{text.substr(0, slash)} : tenant_of(i);
  return is_dns_label(out->tenant) ? out : std::nullopt;
}

}  // namespace blixard::cli
