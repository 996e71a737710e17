// `vm screen`: downloads a screenshot from the VM's node in chunks. The file appears only once it
// is complete. `--open` is implemented in runtime/cli/shell/viewer.hpp.
#include "runtime/cli/commands/vm/screen.hpp"

#include <array>
#include <filesystem>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "runtime/base/files/atomic_file.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/file_stream.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {
namespace {

/// Twice the memory of the VM's graphics card.
constexpr std::uint64_t screenshot_max_bytes = std::uint64_t{32} << 20U;

constexpr std::array screen_args{
    arg_spec{.name = "NAME", .kind = completes::vm},
    arg_spec{.name = "FILE", .kind = completes::file, .optional = true}};
constexpr std::array screen_flags{
    flag_spec{.name = "--open",
              .help = "open the screen in a VNC viewer, with keyboard and mouse",
              .offered = offered_in::terminals},
    tenant};

request screen_query(const pb::ScreenCall& call, std::uint32_t timeout_ms) {
  pb::Query query;
  *query.mutable_screen() = call;
  request_context c;
  c.timeout_ms = timeout_ms;
  return build::make_request(frame_kind::query, query, c);
}

build::result vm_screen(const invocation& i, const request_context& c) {
  if (i.has("--open"))
    return build::refuse("a viewer cannot be opened from here",
                         "run this in a terminal: blixard vm screen " + i.args[0] + " --open",
                         errc::unsupported);
  return screen_call_of(i).map([&](const auto& call) { return screen_query(call, c.timeout_ms); });
}

/// Reads a big-endian number from a PNG. Every PNG has its width at offset 16 and its height at 20.
std::uint32_t png_number_at(std::string_view png, std::size_t offset) {
  std::uint32_t out = 0;
  for (const char c : png.substr(offset, 4)) out = out << 8U | static_cast<unsigned char>(c);
  return out;
}

class screenshot_download final : public procedure {
 public:
  screenshot_download(const procedure_plan& plan, pb::ScreenCall call)
      : call_(std::move(call)),
        timeout_ms_(plan.timeout_ms),
        stream_(plan.inv.stream),
        path_(expand_home(std::string{plan.inv.arg(1)}, home_directory())) {}

  task::step start(task_clock /*now*/) override {
    namespace fs = std::filesystem;
    const auto default_name = call_.name() + ".png";
    if (stream_ != nullptr || path_.empty()) path_ = default_name;
    if (stream_ != nullptr) return next_chunk();
    std::error_code ignored;
    if (fs::is_directory(path_, ignored)) path_ = (fs::path{path_} / default_name).string();
    const auto existing = fs::status(path_, ignored);
    if (const auto directory = fs::path{path_}.parent_path();
        !directory.empty() && fs::status(directory, ignored).type() == fs::file_type::not_found)
      return finish_with(make_error(
          errc::not_found, "directory " + excerpt(directory.string()) + " does not exist"));
    if ((exists(existing) && !is_regular_file(existing)) || !is_utf8(path_))
      return finish_with(
          make_error(errc::invalid_argument,
                     excerpt(path_) + " is not a regular file, or its name is not UTF-8"));
    file_.emplace(path_, path_ + ".blixard-" + hex_digits(random_bits()));
    const auto begun = file_->begin();
    return begun ? next_chunk() : finish_with(begun.error());
  }

  task::step on_reply(const reply& r, task_clock /*now*/, std::size_t /*which*/) override {
    auto got = result_of(r);
    if (!got.ok()) return finish_with(std::move(got));
    const auto ok = write_chunk(got.answer->screen());
    return ok ? next_chunk() : finish_with(ok.error());
  }

  task::step on_timer(task_clock /*now*/) override { return next_chunk(); }

 private:
  tl::expected<void, error> write_chunk(const pb::ScreenPiece& chunk) {
    constexpr std::size_t head_bytes = 24;
    const std::string_view data = chunk.data();
    const auto at = call_.offset();
    if (at == 0) screenshot_.set_bytes(chunk.bytes());
    if (data.size() < (at == 0 ? head_bytes : 1) || at + data.size() > screenshot_.bytes() ||
        screenshot_.bytes() > screenshot_max_bytes)
      return tl::unexpected(make_error(errc::internal, "the VM's node sent an invalid screenshot"));
    if (at == 0) {
      screenshot_.set_width(png_number_at(data, 16));
      screenshot_.set_height(png_number_at(data, 20));
      if (stream_ != nullptr) stream_->open(path_, screenshot_.bytes());
    }
    call_.set_id(chunk.id());
    call_.set_offset(at + data.size());
    if (file_) return file_->write(at, data);
    stream_->write(data);
    return {};
  }

  task::step next_chunk() {
    if (call_.offset() == 0 || call_.offset() < screenshot_.bytes()) {
      if (stream_ != nullptr && !stream_->has_capacity()) return wait_for_stream();
      return send_one(screen_query(call_, timeout_ms_));
    }
    if (file_)
      if (const auto placed = file_->end().and_then([&] { return file_->place(); }); !placed)
        return finish_with(placed.error());
    screenshot_.set_path(path_);
    auto answer = std::make_shared<pb::Answer>();
    *answer->mutable_screen() = screenshot_;
    return finish_with(command_result{.answer = std::move(answer)});
  }

  pb::ScreenCall call_;  // the request for the next chunk
  const std::uint32_t timeout_ms_;
  file_stream* const stream_;  // if not null, replaces the file
  std::string path_;
  std::optional<atomic_file> file_;
  pb::ScreenPiece screenshot_;
};

std::unique_ptr<procedure> make_screenshot(const procedure_plan& plan) {
  auto call = screen_call_of(plan.inv);
  if (!call || plan.inv.has("--open")) return nullptr;  // The plain request then reports the error.
  return std::make_unique<screenshot_download>(plan, std::move(*call));
}

std::string screenshot_text(const pb::ScreenPiece& p) {
  return "wrote " + printable(p.path()) + ", " + std::to_string(p.width()) + " x " +
         std::to_string(p.height()) + " pixels\n";
}

json screenshot_json(const pb::ScreenPiece& p) {
  return {{"file", p.path()}, {"bytes", p.bytes()}, {"width", p.width()}, {"height", p.height()}};
}

}  // namespace

bool is_vm_screen(const command_spec& c) { return c.build == vm_screen; }

tl::expected<pb::ScreenCall, error> screen_call_of(const invocation& i) {
  if (auto ok = build::check_vm(i); !ok) return tl::unexpected(ok.error());
  if (i.has("--open") && i.args.size() > 1)
    return build::refuse_flag("--open", "cannot be combined with FILE", "omit one of them");
  pb::ScreenCall call;
  call.set_tenant(build::tenant_of(i));
  call.set_name(i.args[0]);
  return call;
}

const resource& screen_resource() {
  static const resource all{
      .commands = {command_spec{"vm", "screen", screen_args, screen_flags,
                                "save a screenshot of a VM to FILE [NAME.png]", "vm screen web",
                                contract::read().downloads(1), action::request, vm_screen,
                                make_screenshot}},
      .views = {plain_view<&pb::Answer::screen, screenshot_text, screenshot_json>(
          pb::Answer::kScreenFieldNumber)}};
  return all;
}

}  // namespace blixard::cli
