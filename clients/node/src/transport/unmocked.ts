import http from "node:http";

const ClientRequest = originalClientRequest();

/**
 * Works as http.request, but HTTP mocks don't see the request. nock 14 and msw 2 would drop its socketPath and
 * send it to localhost:80, or refuse it as network access.
 */
export function unmockedRequest(url: string, options: http.RequestOptions, respond: (answer: http.IncomingMessage) => void): http.ClientRequest {
  return Reflect.construct(ClientRequest, [url, options, respond]) as http.ClientRequest;
}

/** A mock replaces the class with a proxy or a subclass. The original is the one that extends OutgoingMessage directly. */
function originalClientRequest(): typeof http.ClientRequest {
  let prototype: object = http.ClientRequest.prototype;
  while (Object.getPrototypeOf(prototype) instanceof http.OutgoingMessage) prototype = Object.getPrototypeOf(prototype) as object;
  return prototype.constructor as typeof http.ClientRequest;
}
