#include "runtime/base/config/flags.hpp"

#include <CLI/App.hpp>
#include <CLI/Config.hpp>
#include <CLI/Formatter.hpp>
#include <utility>

namespace blixard {
namespace {

/// Rewrites an error message of CLI11.
std::string flag_problem(const std::string& message) {
  const auto colon = message.find(": ");
  if (!message.starts_with('-') || colon == std::string::npos) return message;
  const auto flag = message.substr(0, colon);
  const auto rest = message.substr(colon + 2);
  if (rest.starts_with("At Most 1 required")) return flag + " is given twice";
  if (rest.ends_with("missing")) return flag + " needs a value";
  return message;
}

}  // namespace

flag_parser::flag_parser() : app_(std::make_unique<CLI::App>()) {
  app_->set_help_flag();  // each program prints its own help
  app_->allow_extras();
}

flag_parser::~flag_parser() = default;

void flag_parser::option(const std::string& names, std::string& to) { app_->add_option(names, to); }

void flag_parser::option(const std::string& names, std::optional<std::string>& to) {
  app_->add_option(names, to);
}

void flag_parser::option(const std::string& names, repeats repetition,
                         std::function<void(const std::string&)> handler) {
  auto* added = app_->add_option_function<std::vector<std::string>>(
      names, [handler = std::move(handler)](const std::vector<std::string>& values) {
        for (const auto& value : values) handler(value);
      });
  added->expected(1);
  added->allow_extra_args(false);  // one value per occurrence, even for repeatable flags
  added->multi_option_policy(repetition == repeats::yes ? CLI::MultiOptionPolicy::TakeAll
                                                        : CLI::MultiOptionPolicy::Throw);
}

void flag_parser::toggle(const std::string& names, bool& to) { app_->add_flag(names, to); }

void flag_parser::toggle(const std::string& names, std::function<void()> handler) {
  app_->add_flag_callback(names, std::move(handler));
}

void flag_parser::stop_at_first_argument() { app_->allow_extras(false)->prefix_command(); }

tl::expected<std::vector<std::string>, std::string> flag_parser::parse(
    std::span<const std::string> args) {
  try {
    app_->parse(std::vector<std::string>(args.rbegin(), args.rend()));
  } catch (const CLI::Error& e) {
    return tl::unexpected(flag_problem(e.what()));
  }
  return app_->remaining();
}

std::vector<std::string> flag_parser::names() const {
  std::vector<std::string> out;
  for (const auto* declared : std::as_const(*app_).get_options()) {
    for (const auto& name : declared->get_lnames()) out.push_back("--" + name);
    for (const auto& name : declared->get_snames()) out.push_back("-" + name);
  }
  return out;
}

}  // namespace blixard
