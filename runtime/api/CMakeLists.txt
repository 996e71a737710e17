# The HTTP API and the server of the page.
file(GLOB sources RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} CONFIGURE_DEPENDS *.cpp)
blixard_library(api
  SOURCES ${sources}
  TOGETHER
    "answers.cpp openapi.cpp result_schemas.cpp routes.cpp"
    "call.cpp console_socket.cpp event_stream.cpp http_file.cpp kept_answers.cpp screen_socket.cpp service.cpp transfers.cpp"
    "caller.cpp certificate.cpp connection.cpp node_port.cpp page.cpp server.cpp websocket.cpp"
  LINK blixard_shell blixard_repl blixard_net blixard_base blixard_messages blixard_proto)
target_link_libraries(blixard_api PRIVATE nlohmann_json::nlohmann_json)
