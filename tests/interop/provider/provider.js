// An OpenID Connect provider on loopback. Prints its URL, then acknowledges each command on standard input:
// `rotate ALGORITHM` replaces its key, and `down` makes it refuse to serve its keys.

import { createServer } from 'node:http'
import { createInterface } from 'node:readline'
import { OAuth2Issuer, OAuth2Service } from 'oauth2-mock-server'

let service
let isDown = false
const server = createServer((request, response) => {
  if (isDown && request.method === 'GET') response.writeHead(503).end()
  else service.requestHandler(request, response)
})
await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve))
const url = `http://127.0.0.1:${server.address().port}`

async function rotate(algorithm) {
  const issuer = new OAuth2Issuer()
  issuer.url = url
  await issuer.keys.generate(algorithm)
  service = new OAuth2Service(issuer)
  // The client id of a program is its user name, and selects what is wrong with its token.
  service.on('beforeTokenSigning', ({ payload }, { body, headers }) => {
    payload.groups = ['ops']
    if (body.grant_type !== 'client_credentials') return
    const [user] = Buffer.from(headers.authorization.split(' ')[1], 'base64').toString().split(':')
    Object.assign(payload, { sub: user, aud: user === 'other-audience' ? 'other' : 'ringmain' })
    if (user === 'expired') Object.assign(payload, { iat: payload.iat - 600, exp: payload.iat - 60 })
  })
}

await rotate('RS256')
console.log(url)
for await (const line of createInterface({ input: process.stdin })) {
  const [command, algorithm] = line.split(' ')
  if (command === 'rotate') await rotate(algorithm)
  else isDown = true
  console.log('done')
}
process.exit()
