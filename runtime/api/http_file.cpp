#include "runtime/api/http_file.hpp"

#include <algorithm>
#include <utility>

#include "runtime/api/responses.hpp"

namespace blixard::api {
namespace {

/// Sanitises a file name for Content-Disposition; a guest's file name may contain any character.
std::string name_for_header(std::string_view name) {
  constexpr std::size_t name_max_bytes = 200;
  const auto is_unsafe = [](char c) {
    return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '.' &&
           c != '-';
  };
  std::string out{name.substr(0, name_max_bytes)};
  std::ranges::replace_if(out, is_unsafe, '_');
  return out;
}

}  // namespace

std::optional<std::string> http_file::take(std::size_t bytes) {
  if (std::exchange(body_.waits_to_continue, false)) client_.write("HTTP/1.1 100 Continue\r\n\r\n");
  auto& input = client_.received();
  const auto more = std::min(bytes - buffered_.size(), input.size());
  buffered_.append(input, 0, more);
  input.erase(0, more);
  if (more != 0 || waiting_for_ != wait_state::bytes) received_ms_ = client_.now().mono_ms;
  waiting_for_ = buffered_.size() < bytes ? wait_state::bytes : wait_state::nothing;
  if (waiting_for_ == wait_state::bytes) return std::nullopt;
  body_.bytes -= bytes;
  return std::exchange(buffered_, {});
}

void http_file::open(std::string_view name, std::optional<std::uint64_t> bytes) {
  is_open_ = true;
  is_chunked_ = !bytes && client_.accepts_chunks();
  const auto framing = bytes         ? "Content-Length: " + std::to_string(*bytes) + "\r\n"
                       : is_chunked_ ? "Transfer-Encoding: chunked\r\n"
                                     : "";
  client_.open_stream(
      {.content_type = type_,
       .headers = framing + "Content-Disposition: attachment; filename=" + name_for_header(name) +
                  "\r\nCache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n"});
}

bool http_file::has_capacity() {
  waiting_for_ = client_.unsent() != 0 ? wait_state::capacity : wait_state::nothing;
  return waiting_for_ == wait_state::nothing;
}

void http_file::write(std::string_view bytes) {
  if (bytes.empty()) return;  // an empty chunk would end the body
  is_chunked_ ? client_.write(http_chunk(bytes)) : client_.write(bytes);
}

bool http_file::has_moved() const {
  return waiting_for_ == wait_state::bytes
             ? !client_.received().empty()
             : waiting_for_ == wait_state::capacity && client_.unsent() == 0;
}

bool http_file::has_stalled() const {
  return waiting_for_ == wait_state::bytes && client_.received().empty() &&
         client_.now().mono_ms >= received_ms_ + silence_max_ms;
}

void http_file::close(bool is_complete) {
  if (is_complete && is_chunked_) client_.write(http_chunk({}));
  client_.end_stream();
}

http_answer body_timeout_response(std::string hint) {
  return failure(make_error(errc::invalid_argument, "the rest of the body did not arrive in time",
                            std::move(hint)),
                 408);
}

}  // namespace blixard::api
