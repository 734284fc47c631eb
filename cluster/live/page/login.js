/*! oidc-client-ts
                                 Apache License
                           Version 2.0, January 2004
                        http://www.apache.org/licenses/

   TERMS AND CONDITIONS FOR USE, REPRODUCTION, AND DISTRIBUTION

   1. Definitions.

      "License" shall mean the terms and conditions for use, reproduction,
      and distribution as defined by Sections 1 through 9 of this document.

      "Licensor" shall mean the copyright owner or entity authorized by
      the copyright owner that is granting the License.

      "Legal Entity" shall mean the union of the acting entity and all
      other entities that control, are controlled by, or are under common
      control with that entity. For the purposes of this definition,
      "control" means (i) the power, direct or indirect, to cause the
      direction or management of such entity, whether by contract or
      otherwise, or (ii) ownership of fifty percent (50%) or more of the
      outstanding shares, or (iii) beneficial ownership of such entity.

      "You" (or "Your") shall mean an individual or Legal Entity
      exercising permissions granted by this License.

      "Source" form shall mean the preferred form for making modifications,
      including but not limited to software source code, documentation
      source, and configuration files.

      "Object" form shall mean any form resulting from mechanical
      transformation or translation of a Source form, including but
      not limited to compiled object code, generated documentation,
      and conversions to other media types.

      "Work" shall mean the work of authorship, whether in Source or
      Object form, made available under the License, as indicated by a
      copyright notice that is included in or attached to the work
      (an example is provided in the Appendix below).

      "Derivative Works" shall mean any work, whether in Source or Object
      form, that is based on (or derived from) the Work and for which the
      editorial revisions, annotations, elaborations, or other modifications
      represent, as a whole, an original work of authorship. For the purposes
      of this License, Derivative Works shall not include works that remain
      separable from, or merely link (or bind by name) to the interfaces of,
      the Work and Derivative Works thereof.

      "Contribution" shall mean any work of authorship, including
      the original version of the Work and any modifications or additions
      to that Work or Derivative Works thereof, that is intentionally
      submitted to Licensor for inclusion in the Work by the copyright owner
      or by an individual or Legal Entity authorized to submit on behalf of
      the copyright owner. For the purposes of this definition, "submitted"
      means any form of electronic, verbal, or written communication sent
      to the Licensor or its representatives, including but not limited to
      communication on electronic mailing lists, source code control systems,
      and issue tracking systems that are managed by, or on behalf of, the
      Licensor for the purpose of discussing and improving the Work, but
      excluding communication that is conspicuously marked or otherwise
      designated in writing by the copyright owner as "Not a Contribution."

      "Contributor" shall mean Licensor and any individual or Legal Entity
      on behalf of whom a Contribution has been received by Licensor and
      subsequently incorporated within the Work.

   2. Grant of Copyright License. Subject to the terms and conditions of
      this License, each Contributor hereby grants to You a perpetual,
      worldwide, non-exclusive, no-charge, royalty-free, irrevocable
      copyright license to reproduce, prepare Derivative Works of,
      publicly display, publicly perform, sublicense, and distribute the
      Work and such Derivative Works in Source or Object form.

   3. Grant of Patent License. Subject to the terms and conditions of
      this License, each Contributor hereby grants to You a perpetual,
      worldwide, non-exclusive, no-charge, royalty-free, irrevocable
      (except as stated in this section) patent license to make, have made,
      use, offer to sell, sell, import, and otherwise transfer the Work,
      where such license applies only to those patent claims licensable
      by such Contributor that are necessarily infringed by their
      Contribution(s) alone or by combination of their Contribution(s)
      with the Work to which such Contribution(s) was submitted. If You
      institute patent litigation against any entity (including a
      cross-claim or counterclaim in a lawsuit) alleging that the Work
      or a Contribution incorporated within the Work constitutes direct
      or contributory patent infringement, then any patent licenses
      granted to You under this License for that Work shall terminate
      as of the date such litigation is filed.

   4. Redistribution. You may reproduce and distribute copies of the
      Work or Derivative Works thereof in any medium, with or without
      modifications, and in Source or Object form, provided that You
      meet the following conditions:

      (a) You must give any other recipients of the Work or
          Derivative Works a copy of this License; and

      (b) You must cause any modified files to carry prominent notices
          stating that You changed the files; and

      (c) You must retain, in the Source form of any Derivative Works
          that You distribute, all copyright, patent, trademark, and
          attribution notices from the Source form of the Work,
          excluding those notices that do not pertain to any part of
          the Derivative Works; and

      (d) If the Work includes a "NOTICE" text file as part of its
          distribution, then any Derivative Works that You distribute must
          include a readable copy of the attribution notices contained
          within such NOTICE file, excluding those notices that do not
          pertain to any part of the Derivative Works, in at least one
          of the following places: within a NOTICE text file distributed
          as part of the Derivative Works; within the Source form or
          documentation, if provided along with the Derivative Works; or,
          within a display generated by the Derivative Works, if and
          wherever such third-party notices normally appear. The contents
          of the NOTICE file are for informational purposes only and
          do not modify the License. You may add Your own attribution
          notices within Derivative Works that You distribute, alongside
          or as an addendum to the NOTICE text from the Work, provided
          that such additional attribution notices cannot be construed
          as modifying the License.

      You may add Your own copyright statement to Your modifications and
      may provide additional or different license terms and conditions
      for use, reproduction, or distribution of Your modifications, or
      for any such Derivative Works as a whole, provided Your use,
      reproduction, and distribution of the Work otherwise complies with
      the conditions stated in this License.

   5. Submission of Contributions. Unless You explicitly state otherwise,
      any Contribution intentionally submitted for inclusion in the Work
      by You to the Licensor shall be under the terms and conditions of
      this License, without any additional terms or conditions.
      Notwithstanding the above, nothing herein shall supersede or modify
      the terms of any separate license agreement you may have executed
      with Licensor regarding such Contributions.

   6. Trademarks. This License does not grant permission to use the trade
      names, trademarks, service marks, or product names of the Licensor,
      except as required for reasonable and customary use in describing the
      origin of the Work and reproducing the content of the NOTICE file.

   7. Disclaimer of Warranty. Unless required by applicable law or
      agreed to in writing, Licensor provides the Work (and each
      Contributor provides its Contributions) on an "AS IS" BASIS,
      WITHOUT WARRANTIES OR CONDITIONS OF ANY KIND, either express or
      implied, including, without limitation, any warranties or conditions
      of TITLE, NON-INFRINGEMENT, MERCHANTABILITY, or FITNESS FOR A
      PARTICULAR PURPOSE. You are solely responsible for determining the
      appropriateness of using or redistributing the Work and assume any
      risks associated with Your exercise of permissions under this License.

   8. Limitation of Liability. In no event and under no legal theory,
      whether in tort (including negligence), contract, or otherwise,
      unless required by applicable law (such as deliberate and grossly
      negligent acts) or agreed to in writing, shall any Contributor be
      liable to You for damages, including any direct, indirect, special,
      incidental, or consequential damages of any character arising as a
      result of this License or out of the use or inability to use the
      Work (including but not limited to damages for loss of goodwill,
      work stoppage, computer failure or malfunction, or any and all
      other commercial damages or losses), even if such Contributor
      has been advised of the possibility of such damages.

   9. Accepting Warranty or Additional Liability. While redistributing
      the Work or Derivative Works thereof, You may choose to offer,
      and charge a fee for, acceptance of support, warranty, indemnity,
      or other liability obligations and/or rights consistent with this
      License. However, in accepting such obligations, You may act only
      on Your own behalf and on Your sole responsibility, not on behalf
      of any other Contributor, and only if You agree to indemnify,
      defend, and hold each Contributor harmless for any liability
      incurred by, or claims asserted against, such Contributor by reason
      of your accepting any such warranty or additional liability.

   END OF TERMS AND CONDITIONS

   APPENDIX: How to apply the Apache License to your work.

      To apply the Apache License to your work, attach the following
      boilerplate notice, with the fields enclosed by brackets "{}"
      replaced with your own identifying information. (Don't include
      the brackets!)  The text should be enclosed in the appropriate
      comment syntax for the file format. We also recommend that a
      file or class name and description of purpose be included on the
      same "printed page" as the copyright notice for easier
      identification within third-party archives.

   Copyright 2018, Brock Allen, Dominick Baier

   Licensed under the Apache License, Version 2.0 (the "License");
   you may not use this file except in compliance with the License.
   You may obtain a copy of the License at

       http://www.apache.org/licenses/LICENSE-2.0

   Unless required by applicable law or agreed to in writing, software
   distributed under the License is distributed on an "AS IS" BASIS,
   WITHOUT WARRANTIES OR CONDITIONS OF ANY KIND, either express or implied.
   See the License for the specific language governing permissions and
   limitations under the License.


jwt-decode
The MIT License (MIT)
 
Copyright (c) 2015 Auth0, Inc. <support@auth0.com> (http://auth0.com)
 
Permission is hereby granted, free of charge, to any person obtaining a copy
of this software and associated documentation files (the "Software"), to deal
in the Software without restriction, including without limitation the rights
to use, copy, modify, merge, publish, distribute, sublicense, and/or sell
copies of the Software, and to permit persons to whom the Software is
furnished to do so, subject to the following conditions:
 
The above copyright notice and this permission notice shall be included in all
copies or substantial portions of the Software.
 
THE SOFTWARE IS PROVIDED "AS IS", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR
IMPLIED, INCLUDING BUT NOT LIMITED TO THE WARRANTIES OF MERCHANTABILITY,
FITNESS FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE
AUTHORS OR COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER
LIABILITY, WHETHER IN AN ACTION OF CONTRACT, TORT OR OTHERWISE, ARISING FROM,
OUT OF OR IN CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN THE
SOFTWARE.
*/
function Ke(t){return t instanceof DOMException&&t.name==="AbortError"}async function E(t,e,s){let i,r=async()=>e(),n=()=>(i??=r(),i.catch(()=>{}));for(;;)try{await(s?navigator.locks.request(t,{signal:s},n):navigator.locks.request(t,n));break}catch(o){if(!Ke(o)||s?.aborted)throw o}return i}var x=class extends Error{};x.prototype.name="InvalidTokenError";function ze(t){return decodeURIComponent(atob(t).replace(/(.)/g,(e,s)=>{let i=s.charCodeAt(0).toString(16).toUpperCase();return i.length<2&&(i="0"+i),"%"+i}))}function Ve(t){let e=t.replace(/-/g,"+").replace(/_/g,"/");switch(e.length%4){case 0:break;case 2:e+="==";break;case 3:e+="=";break;default:throw new Error("base64 string is not of the correct length")}try{return ze(e)}catch{return atob(e)}}function _e(t,e){if(typeof t!="stri\
ng")throw new x("Invalid token specified: must be a string");e||(e={});let s=e.header===!0?0:1,i=t.split(".")[s];if(typeof i!="string")throw new x(`Invalid token specified: missing part #${s+1}`);let r;try{r=Ve(i)}catch(n){throw new x(`Invalid token specified: invalid base64 for part #${s+1} (${n.message})`)}try{return JSON.parse(r)}catch(n){throw new x(`Invalid token specified: invalid json for part #${s+1} (${n.message})`)}}var Qe={debug:()=>{},info:()=>{},warn:()=>{},error:()=>{}},S,v,J=(t=>(t[t.NONE=0]="NONE",t[t.ERROR=1]="ERROR",t[t.WARN=2]="WARN",t[t.INFO=3]="INFO",t[t.DEBUG=4]="DEBUG",t))(J||{});(t=>{function e(){S=3,v=Qe}t.reset=e;function s(r){if(!(0<=r&&r<=4))throw new Error("Invalid log level");S=r}t.setLevel=s;function i(r){v=r}t.setLogger=i})(J||(J={}));var g=class y{constructor(e){this._name=e}debug(...e){S>=4&&v.debug(y._format(this._name,this._method),...e)}info(...e){S>=3&&v.info(y._format(this._name,
this._method),...e)}warn(...e){S>=2&&v.warn(y._format(this._name,this._method),...e)}error(...e){S>=1&&v.error(y._format(this._name,this._method),...e)}throw(e){throw this.error(e),e}create(e){let s=Object.create(this);return s._method=e,s.debug("begin"),s}static createStatic(e,s){let i=new y(`${e}.${s}`);return i.debug("begin"),i}static _format(e,s){let i=`[${e}]`;return s?`${i} ${s}:`:i}static debug(e,...s){S>=4&&v.debug(y._format(e),...s)}static info(e,...s){S>=3&&v.info(y._format(e),...s)}static warn(e,...s){
S>=2&&v.warn(y._format(e),...s)}static error(e,...s){S>=1&&v.error(y._format(e),...s)}};J.reset();var $=class{static decode(t){try{return _e(t)}catch(e){throw g.error("JwtUtils.decode",e),e}}static async generateSignedJwt(t,e,s){let i=p.encodeBase64Url(new TextEncoder().encode(JSON.stringify(t))),r=p.encodeBase64Url(new TextEncoder().encode(JSON.stringify(e))),n=`${i}.${r}`,o=await window.crypto.subtle.sign({name:"ECDSA",hash:{name:"SHA-256"}},s,new TextEncoder().encode(n)),a=p.encodeBase64Url(new Uint8Array(
o));return`${n}.${a}`}static async generateSignedJwtWithHmac(t,e,s){let i=p.encodeBase64Url(new TextEncoder().encode(JSON.stringify(t))),r=p.encodeBase64Url(new TextEncoder().encode(JSON.stringify(e))),n=`${i}.${r}`,o=await window.crypto.subtle.sign("HMAC",s,new TextEncoder().encode(n)),a=p.encodeBase64Url(new Uint8Array(o));return`${n}.${a}`}},Ge="10000000-1000-4000-8000-100000000000",Z=t=>btoa([...new Uint8Array(t)].map(e=>String.fromCharCode(e)).join("")),me=class m{static _randomWord(){let e=new Uint32Array(
1);return crypto.getRandomValues(e),e[0]}static generateUUIDv4(){return Ge.replace(/[018]/g,s=>(+s^m._randomWord()&15>>+s/4).toString(16)).replace(/-/g,"")}static generateCodeVerifier(){return m.generateUUIDv4()+m.generateUUIDv4()+m.generateUUIDv4()}static async generateCodeChallenge(e){if(!crypto.subtle)throw new Error("Crypto.subtle is available only in secure contexts (HTTPS).");try{let i=new TextEncoder().encode(e),r=await crypto.subtle.digest("SHA-256",i);return Z(r).replace(/\+/g,"-").replace(
/\//g,"_").replace(/=+$/,"")}catch(s){throw g.error("CryptoUtils.generateCodeChallenge",s),s}}static generateBasicAuth(e,s){let r=new TextEncoder().encode([e,s].join(":"));return Z(r)}static async hash(e,s){let i=new TextEncoder().encode(s),r=await crypto.subtle.digest(e,i);return new Uint8Array(r)}static async customCalculateJwkThumbprint(e){let s;switch(e.kty){case"RSA":s={e:e.e,kty:e.kty,n:e.n};break;case"EC":s={crv:e.crv,kty:e.kty,x:e.x,y:e.y};break;case"OKP":s={crv:e.crv,kty:e.kty,x:e.x};break;case"\
oct":s={crv:e.k,kty:e.kty};break;default:throw new Error("Unknown jwk type")}let i=await m.hash("SHA-256",JSON.stringify(s));return m.encodeBase64Url(i)}static async generateDPoPProof({url:e,accessToken:s,httpMethod:i,keyPair:r,nonce:n}){let o,a,c={jti:window.crypto.randomUUID(),htm:i??"GET",htu:e,iat:Math.floor(Date.now()/1e3)};s&&(o=await m.hash("SHA-256",s),a=m.encodeBase64Url(o),c.ath=a),n&&(c.nonce=n);try{let d=await crypto.subtle.exportKey("jwk",r.publicKey),l={alg:"ES256",typ:"dpop+jwt",jwk:{
crv:d.crv,kty:d.kty,x:d.x,y:d.y}};return await $.generateSignedJwt(l,c,r.privateKey)}catch(d){throw d instanceof TypeError?new Error(`Error exporting dpop public key: ${d.message}`):d}}static async generateDPoPJkt(e){try{let s=await crypto.subtle.exportKey("jwk",e.publicKey);return await m.customCalculateJwkThumbprint(s)}catch(s){throw s instanceof TypeError?new Error(`Could not retrieve dpop keys from storage: ${s.message}`):s}}static async generateDPoPKeys(){return await window.crypto.subtle.generateKey(
{name:"ECDSA",namedCurve:"P-256"},!1,["sign","verify"])}static async generateClientAssertionJwt(e,s,i,r="HS256"){let n=Math.floor(Date.now()/1e3),o={alg:r,typ:"JWT"},a={iss:e,sub:e,aud:i,jti:m.generateUUIDv4(),exp:n+300,iat:n},d={HS256:"SHA-256",HS384:"SHA-384",HS512:"SHA-512"}[r];if(!d)throw new Error(`Unsupported algorithm: ${r}. Supported algorithms are: HS256, HS384, HS512`);let l=new TextEncoder,h=await crypto.subtle.importKey("raw",l.encode(s),{name:"HMAC",hash:d},!1,["sign"]);return await $.
generateSignedJwtWithHmac(o,a,h)}};me.encodeBase64Url=t=>Z(t).replace(/=/g,"").replace(/\+/g,"-").replace(/\//g,"_");var p=me,Ye=class{constructor(t){this._name=t,this._callbacks=[],this._logger=new g(`Event('${this._name}')`)}addHandler(t){return this._callbacks.push(t),()=>this.removeHandler(t)}removeHandler(t){let e=this._callbacks.lastIndexOf(t);e>=0&&this._callbacks.splice(e,1)}async raise(...t){this._logger.debug("raise:",...t);for(let e of this._callbacks)await e(...t)}};var B=class L extends Ye{constructor(){super(...arguments),this._logger=new g(`Timer('${this._name}')`),this._timerHandle=null,this._expiration=0,this._callback=()=>{let e=this._expiration-L.getEpochTime();this._logger.debug("timer completes in",e),this._expiration<=L.getEpochTime()&&(this.cancel(),super.raise())}}static getEpochTime(){return Math.floor(Date.now()/1e3)}init(e){let s=this._logger.create("init");e=Math.max(Math.floor(e),1);let i=L.getEpochTime()+e;if(this.expiration===i&&this._timerHandle){
s.debug("skipping since already initialized for expiration at",this.expiration);return}this.cancel(),s.debug("using duration",e),this._expiration=i;let r=Math.min(e,5);this._timerHandle=setInterval(this._callback,r*1e3)}get expiration(){return this._expiration}cancel(){this._logger.create("cancel"),this._timerHandle&&(clearInterval(this._timerHandle),this._timerHandle=null)}},fe=class{static readParams(t,e="query"){if(!t)throw new TypeError("Invalid URL");let i=new URL(t,"http://127.0.0.1")[e===
"fragment"?"hash":"search"];return new URLSearchParams(i.slice(1))}},C=";",H=class extends Error{constructor(t,e){var s,i,r;if(super(t.error_description||t.error||""),this.form=e,this.name="ErrorResponse",!t.error)throw g.error("ErrorResponse","No error passed"),new Error("No error passed");this.error=t.error,this.error_description=(s=t.error_description)!=null?s:null,this.error_uri=(i=t.error_uri)!=null?i:null,this.state=t.userState,this.session_state=(r=t.session_state)!=null?r:null,this.url_state=
t.url_state}},Xe=class extends Error{constructor(t){super(t),this.name="ErrorTimeout"}};var Ze=class{constructor(){this._logger=new g("InMemoryWebStorage"),this._data={}}clear(){this._logger.create("clear"),this._data={}}getItem(t){return this._logger.create(`getItem('${t}')`),this._data[t]}setItem(t,e){this._logger.create(`setItem('${t}')`),this._data[t]=e}removeItem(t){this._logger.create(`removeItem('${t}')`),delete this._data[t]}get length(){return Object.getOwnPropertyNames(this._data).length}key(t){return Object.getOwnPropertyNames(this._data)[t]}},ee=class extends Error{constructor(t,e){
super(e),this.name="ErrorDPoPNonce",this.nonce=t}},ie=class{constructor(t=[],e=null,s={}){this._jwtHandler=e,this._extraHeaders=s,this._logger=new g("JsonService"),this._contentTypes=[],this._contentTypes.push(...t,"application/json"),e&&this._contentTypes.push("application/jwt")}async fetchWithTimeout(t,e={}){let{timeoutInSeconds:s,...i}=e;if(!s)return await fetch(t,i);let r=new AbortController,n=setTimeout(()=>r.abort(),s*1e3);try{return await fetch(t,{...e,signal:r.signal})}catch(o){throw o instanceof
DOMException&&o.name==="AbortError"?new Xe("Network timed out"):o}finally{clearTimeout(n)}}async getJson(t,{token:e,credentials:s,timeoutInSeconds:i}={}){let r=this._logger.create("getJson"),n={Accept:this._contentTypes.join(", ")};e&&(r.debug("token passed, setting Authorization header"),n.Authorization="Bearer "+e),this._appendExtraHeaders(n);let o;try{r.debug("url:",t),o=await this.fetchWithTimeout(t,{method:"GET",headers:n,timeoutInSeconds:i,credentials:s})}catch(d){throw r.error("Network Er\
ror"),d}r.debug("HTTP response received, status",o.status);let a=o.headers.get("Content-Type");if(a&&!this._contentTypes.find(d=>a.startsWith(d))&&r.throw(new Error(`Invalid response Content-Type: ${a??"undefined"}, from URL: ${t}`)),o.ok&&this._jwtHandler&&a?.startsWith("application/jwt"))return await this._jwtHandler(await o.text());let c;try{c=await o.json()}catch(d){throw r.error("Error parsing JSON response",d),o.ok?d:new Error(`${o.statusText} (${o.status})`)}if(!o.ok)throw r.error("Error \
from server:",c),c.error?new H(c):new Error(`${o.statusText} (${o.status}): ${JSON.stringify(c)}`);return c}async postForm(t,{body:e,basicAuth:s,timeoutInSeconds:i,initCredentials:r,extraHeaders:n}){let o=this._logger.create("postForm"),a={Accept:this._contentTypes.join(", "),"Content-Type":"application/x-www-form-urlencoded",...n};s!==void 0&&(a.Authorization="Basic "+s),this._appendExtraHeaders(a);let c;try{o.debug("url:",t),c=await this.fetchWithTimeout(t,{method:"POST",headers:a,body:e,timeoutInSeconds:i,
credentials:r})}catch(u){throw o.error("Network error"),u}o.debug("HTTP response received, status",c.status);let d=c.headers.get("Content-Type");if(d&&!this._contentTypes.find(u=>d.startsWith(u)))throw new Error(`Invalid response Content-Type: ${d??"undefined"}, from URL: ${t}`);let l=await c.text(),h={};if(l)try{h=JSON.parse(l)}catch(u){throw o.error("Error parsing JSON response",u),c.ok?u:new Error(`${c.statusText} (${c.status})`)}if(!c.ok){if(o.error("Error from server:",h),c.headers.has("dpo\
p-nonce")){let u=c.headers.get("dpop-nonce");throw new ee(u,`${JSON.stringify(h)}`)}throw h.error?new H(h,e):new Error(`${c.statusText} (${c.status}): ${JSON.stringify(h)}`)}return h}_appendExtraHeaders(t){let e=this._logger.create("appendExtraHeaders"),s=Object.keys(this._extraHeaders),i=["accept","content-type"],r=["authorization"];s.length!==0&&s.forEach(n=>{if(i.includes(n.toLocaleLowerCase())){e.warn("Protected header could not be set",n,i);return}if(r.includes(n.toLocaleLowerCase())&&Object.
keys(t).includes(n)){e.warn("Header could not be overridden",n,r);return}let o=typeof this._extraHeaders[n]=="function"?this._extraHeaders[n]():this._extraHeaders[n];o&&o!==""&&(t[n]=o)})}},et=class{constructor(t){this._settings=t,this._logger=new g("MetadataService"),this._signingKeys=null,this._metadata=null,this._metadataUrl=this._settings.metadataUrl,this._jsonService=new ie(["application/jwk-set+json"],null,this._settings.extraHeaders),this._settings.signingKeys&&(this._logger.debug("using \
signingKeys from settings"),this._signingKeys=this._settings.signingKeys),this._settings.metadata&&(this._logger.debug("using metadata from settings"),this._metadata=this._settings.metadata),this._settings.fetchRequestCredentials&&(this._logger.debug("using fetchRequestCredentials from settings"),this._fetchRequestCredentials=this._settings.fetchRequestCredentials)}resetSigningKeys(){this._signingKeys=null}async getMetadata(){let t=this._logger.create("getMetadata");if(this._metadata)return t.debug(
"using cached values"),this._metadata;if(!this._metadataUrl)throw t.throw(new Error("No authority or metadataUrl configured on settings")),null;t.debug("getting metadata from",this._metadataUrl);let e=await this._jsonService.getJson(this._metadataUrl,{credentials:this._fetchRequestCredentials,timeoutInSeconds:this._settings.requestTimeoutInSeconds});return t.debug("merging remote JSON with seed metadata"),this._metadata=Object.assign({},e,this._settings.metadataSeed),this._metadata}getIssuer(){return this.
_getMetadataProperty("issuer")}getAuthorizationEndpoint(){return this._getMetadataProperty("authorization_endpoint")}getUserInfoEndpoint(){return this._getMetadataProperty("userinfo_endpoint")}getTokenEndpoint(t=!0){return this._getMetadataProperty("token_endpoint",t)}getCheckSessionIframe(){return this._getMetadataProperty("check_session_iframe",!0)}getEndSessionEndpoint(){return this._getMetadataProperty("end_session_endpoint",!0)}getRevocationEndpoint(t=!0){return this._getMetadataProperty("r\
evocation_endpoint",t)}getKeysEndpoint(t=!0){return this._getMetadataProperty("jwks_uri",t)}async _getMetadataProperty(t,e=!1){let s=this._logger.create(`_getMetadataProperty('${t}')`),i=await this.getMetadata();if(s.debug("resolved"),i[t]===void 0){if(e===!0){s.warn("Metadata does not contain optional property");return}s.throw(new Error("Metadata does not contain property "+t))}return i[t]}async getSigningKeys(){let t=this._logger.create("getSigningKeys");if(this._signingKeys)return t.debug("re\
turning signingKeys from cache"),this._signingKeys;let e=await this.getKeysEndpoint(!1);t.debug("got jwks_uri",e);let s=await this._jsonService.getJson(e,{timeoutInSeconds:this._settings.requestTimeoutInSeconds});if(t.debug("got key set",s),!Array.isArray(s.keys))throw t.throw(new Error("Missing keys on keyset")),null;return this._signingKeys=s.keys,this._signingKeys}},tt=class{constructor({prefix:t="oidc.",store:e=localStorage}={}){this._logger=new g("WebStorageStateStore"),this._store=e,this._prefix=
t}async set(t,e){this._logger.create(`set('${t}')`),t=this._prefix+t,await this._store.setItem(t,e)}async get(t){return this._logger.create(`get('${t}')`),t=this._prefix+t,await this._store.getItem(t)}async remove(t){this._logger.create(`remove('${t}')`),t=this._prefix+t;let e=await this._store.getItem(t);return await this._store.removeItem(t),e}async getAllKeys(){this._logger.create("getAllKeys");let t=await this._store.length,e=[];for(let s=0;s<t;s++){let i=await this._store.key(s);i&&i.indexOf(
this._prefix)===0&&e.push(i.substr(this._prefix.length))}return e}},st="code",it="openid",rt="client_secret_post",nt=900,we=class{constructor({authority:t,metadataUrl:e,metadata:s,signingKeys:i,metadataSeed:r,client_id:n,client_secret:o,response_type:a=st,scope:c=it,redirect_uri:d,post_logout_redirect_uri:l,client_authentication:h=rt,token_endpoint_auth_signing_alg:u="HS256",prompt:w,display:A,max_age:q,ui_locales:M,acr_values:D,resource:R,response_mode:N,filterProtocolClaims:I=!0,loadUserInfo:k=!1,
requestTimeoutInSeconds:_,staleStateAgeInSeconds:T=nt,mergeClaimsStrategy:P={array:"replace"},disablePKCE:b=!1,stateStore:j,revokeTokenAdditionalContentTypes:je,fetchRequestCredentials:ge,refreshTokenAllowedScope:$e,extraQueryParams:He={},extraTokenParams:We={},extraHeaders:Le={},dpop:Je,omitScopeWhenRequesting:Be=!1}){var pe;if(this.authority=t,e?this.metadataUrl=e:(this.metadataUrl=t,t&&(this.metadataUrl.endsWith("/")||(this.metadataUrl+="/"),this.metadataUrl+=".well-known/openid-configuration")),
this.metadata=s,this.metadataSeed=r,this.signingKeys=i,this.client_id=n,this.client_secret=o,this.response_type=a,this.scope=c,this.redirect_uri=d,this.post_logout_redirect_uri=l,this.client_authentication=h,this.token_endpoint_auth_signing_alg=u,this.prompt=w,this.display=A,this.max_age=q,this.ui_locales=M,this.acr_values=D,this.resource=R,this.response_mode=N,this.filterProtocolClaims=I??!0,this.loadUserInfo=!!k,this.staleStateAgeInSeconds=T,this.mergeClaimsStrategy=P,this.omitScopeWhenRequesting=
Be,this.disablePKCE=!!b,this.revokeTokenAdditionalContentTypes=je,this.fetchRequestCredentials=ge||"same-origin",this.requestTimeoutInSeconds=_,j)this.stateStore=j;else{let Fe=typeof window<"u"?window.localStorage:new Ze;this.stateStore=new tt({store:Fe})}if(this.refreshTokenAllowedScope=$e,this.extraQueryParams=He,this.extraTokenParams=We,this.extraHeaders=Le,this.dpop=Je,this.dpop&&!((pe=this.dpop)!=null&&pe.store))throw new Error("A DPoPStore is required when dpop is enabled")}},ot=class{constructor(t,e){
this._settings=t,this._metadataService=e,this._logger=new g("UserInfoService"),this._getClaimsFromJwt=async s=>{let i=this._logger.create("_getClaimsFromJwt");try{let r=$.decode(s);return i.debug("JWT decoding successful"),r}catch(r){throw i.error("Error parsing JWT response"),r}},this._jsonService=new ie(void 0,this._getClaimsFromJwt,this._settings.extraHeaders)}async getClaims(t){let e=this._logger.create("getClaims");t||this._logger.throw(new Error("No token passed"));let s=await this._metadataService.
getUserInfoEndpoint();e.debug("got userinfo url",s);let i=await this._jsonService.getJson(s,{token:t,credentials:this._settings.fetchRequestCredentials,timeoutInSeconds:this._settings.requestTimeoutInSeconds});return e.debug("got claims",i),i}},ye=class{constructor(t,e){this._settings=t,this._metadataService=e,this._logger=new g("TokenClient"),this._jsonService=new ie(this._settings.revokeTokenAdditionalContentTypes,null,this._settings.extraHeaders)}async exchangeCode({grant_type:t="authorizatio\
n_code",redirect_uri:e=this._settings.redirect_uri,client_id:s=this._settings.client_id,client_secret:i=this._settings.client_secret,extraHeaders:r,...n}){let o=this._logger.create("exchangeCode");s||o.throw(new Error("A client_id is required")),e||o.throw(new Error("A redirect_uri is required")),n.code||o.throw(new Error("A code is required"));let a=new URLSearchParams({grant_type:t,redirect_uri:e});for(let[h,u]of Object.entries(n))u!=null&&a.set(h,u);if((this._settings.client_authentication===
"client_secret_basic"||this._settings.client_authentication==="client_secret_jwt")&&i==null)throw o.throw(new Error("A client_secret is required")),null;let c,d=await this._metadataService.getTokenEndpoint(!1);switch(this._settings.client_authentication){case"client_secret_basic":c=p.generateBasicAuth(s,i);break;case"client_secret_post":a.append("client_id",s),i&&a.append("client_secret",i);break;case"client_secret_jwt":{let h=await p.generateClientAssertionJwt(s,i,d,this._settings.token_endpoint_auth_signing_alg);
a.append("client_id",s),a.append("client_assertion_type","urn:ietf:params:oauth:client-assertion-type:jwt-bearer"),a.append("client_assertion",h);break}}o.debug("got token endpoint");let l=await this._jsonService.postForm(d,{body:a,basicAuth:c,timeoutInSeconds:this._settings.requestTimeoutInSeconds,initCredentials:this._settings.fetchRequestCredentials,extraHeaders:r});return o.debug("got response"),l}async exchangeCredentials({grant_type:t="password",client_id:e=this._settings.client_id,client_secret:s=this.
_settings.client_secret,scope:i=this._settings.scope,...r}){let n=this._logger.create("exchangeCredentials");e||n.throw(new Error("A client_id is required"));let o=new URLSearchParams({grant_type:t});this._settings.omitScopeWhenRequesting||o.set("scope",i);for(let[l,h]of Object.entries(r))h!=null&&o.set(l,h);if((this._settings.client_authentication==="client_secret_basic"||this._settings.client_authentication==="client_secret_jwt")&&s==null)throw n.throw(new Error("A client_secret is required")),
null;let a,c=await this._metadataService.getTokenEndpoint(!1);switch(this._settings.client_authentication){case"client_secret_basic":a=p.generateBasicAuth(e,s);break;case"client_secret_post":o.append("client_id",e),s&&o.append("client_secret",s);break;case"client_secret_jwt":{let l=await p.generateClientAssertionJwt(e,s,c,this._settings.token_endpoint_auth_signing_alg);o.append("client_id",e),o.append("client_assertion_type","urn:ietf:params:oauth:client-assertion-type:jwt-bearer"),o.append("cli\
ent_assertion",l);break}}n.debug("got token endpoint");let d=await this._jsonService.postForm(c,{body:o,basicAuth:a,timeoutInSeconds:this._settings.requestTimeoutInSeconds,initCredentials:this._settings.fetchRequestCredentials});return n.debug("got response"),d}async exchangeRefreshToken({grant_type:t="refresh_token",client_id:e=this._settings.client_id,client_secret:s=this._settings.client_secret,timeoutInSeconds:i,extraHeaders:r,...n}){let o=this._logger.create("exchangeRefreshToken");e||o.throw(
new Error("A client_id is required")),n.refresh_token||o.throw(new Error("A refresh_token is required"));let a=new URLSearchParams({grant_type:t});for(let[h,u]of Object.entries(n))Array.isArray(u)?u.forEach(w=>a.append(h,w)):u!=null&&a.set(h,u);if((this._settings.client_authentication==="client_secret_basic"||this._settings.client_authentication==="client_secret_jwt")&&s==null)throw o.throw(new Error("A client_secret is required")),null;let c,d=await this._metadataService.getTokenEndpoint(!1);switch(this.
_settings.client_authentication){case"client_secret_basic":c=p.generateBasicAuth(e,s);break;case"client_secret_post":a.append("client_id",e),s&&a.append("client_secret",s);break;case"client_secret_jwt":{let h=await p.generateClientAssertionJwt(e,s,d,this._settings.token_endpoint_auth_signing_alg);a.append("client_id",e),a.append("client_assertion_type","urn:ietf:params:oauth:client-assertion-type:jwt-bearer"),a.append("client_assertion",h);break}}o.debug("got token endpoint");let l=await this._jsonService.
postForm(d,{body:a,basicAuth:c,timeoutInSeconds:i,initCredentials:this._settings.fetchRequestCredentials,extraHeaders:r});return o.debug("got response"),l}async revoke(t){var e;let s=this._logger.create("revoke");t.token||s.throw(new Error("A token is required"));let i=await this._metadataService.getRevocationEndpoint(!1);s.debug(`got revocation endpoint, revoking ${(e=t.token_type_hint)!=null?e:"default token type"}`);let r=new URLSearchParams;for(let[n,o]of Object.entries(t))o!=null&&r.set(n,o);
r.set("client_id",this._settings.client_id),this._settings.client_secret&&r.set("client_secret",this._settings.client_secret),await this._jsonService.postForm(i,{body:r,timeoutInSeconds:this._settings.requestTimeoutInSeconds}),s.debug("got response")}},at=class{constructor(t,e,s){this._settings=t,this._metadataService=e,this._claimsService=s,this._logger=new g("ResponseValidator"),this._userInfoService=new ot(this._settings,this._metadataService),this._tokenClient=new ye(this._settings,this._metadataService)}async validateSigninResponse(t,e,s){
let i=this._logger.create("validateSigninResponse");this._processSigninState(t,e),i.debug("state processed"),await this._processCode(t,e,s),i.debug("code processed"),t.isOpenId&&this._validateIdTokenAttributes(t,"",e.nonce),i.debug("tokens validated"),await this._processClaims(t,e?.skipUserInfo,t.isOpenId),i.debug("claims processed")}async validateCredentialsResponse(t,e){let s=this._logger.create("validateCredentialsResponse"),i=t.isOpenId&&!!t.id_token;i&&this._validateIdTokenAttributes(t),s.debug(
"tokens validated"),await this._processClaims(t,e,i),s.debug("claims processed")}async validateRefreshResponse(t,e){var s,i;let r=this._logger.create("validateRefreshResponse");t.userState=e.data,(s=t.session_state)!=null||(t.session_state=e.session_state),(i=t.scope)!=null||(t.scope=e.scope),t.isOpenId&&t.id_token&&(this._validateIdTokenAttributes(t,e.id_token),r.debug("ID Token validated")),t.id_token||(t.id_token=e.id_token,t.profile=e.profile);let n=t.isOpenId&&!!t.id_token;await this._processClaims(
t,!1,n),r.debug("claims processed")}validateSignoutResponse(t,e){let s=this._logger.create("validateSignoutResponse");if(e.id!==t.state&&s.throw(new Error("State does not match")),s.debug("state validated"),t.userState=e.data,t.error)throw s.warn("Response was error",t.error),new H(t)}_processSigninState(t,e){var s;let i=this._logger.create("_processSigninState");if(e.id!==t.state&&i.throw(new Error("State does not match")),e.client_id||i.throw(new Error("No client_id on state")),e.authority||i.
throw(new Error("No authority on state")),this._settings.authority!==e.authority&&i.throw(new Error("authority mismatch on settings vs. signin state")),this._settings.client_id&&this._settings.client_id!==e.client_id&&i.throw(new Error("client_id mismatch on settings vs. signin state")),i.debug("state validated"),t.userState=e.data,t.url_state=e.url_state,(s=t.scope)!=null||(t.scope=e.scope),t.error)throw i.warn("Response was error",t.error),new H(t);e.code_verifier&&!t.code&&i.throw(new Error("\
Expected code in response"))}async _processClaims(t,e=!1,s=!0){let i=this._logger.create("_processClaims");if(t.profile=this._claimsService.filterProtocolClaims(t.profile),e||!this._settings.loadUserInfo||!t.access_token){i.debug("not loading user info");return}i.debug("loading user info");let r=await this._userInfoService.getClaims(t.access_token);i.debug("user info claims received from user info endpoint"),s&&r.sub!==t.profile.sub&&i.throw(new Error("subject from UserInfo response does not mat\
ch subject in ID Token")),t.profile=this._claimsService.mergeClaims(t.profile,this._claimsService.filterProtocolClaims(r)),i.debug("user info claims received, updated profile:",t.profile)}async _processCode(t,e,s){let i=this._logger.create("_processCode");if(t.code){i.debug("Validating code");let r=await this._tokenClient.exchangeCode({client_id:e.client_id,client_secret:e.client_secret,code:t.code,redirect_uri:e.redirect_uri,code_verifier:e.code_verifier,extraHeaders:s,...e.extraTokenParams});Object.
assign(t,r)}else i.debug("No code to process")}_validateIdTokenAttributes(t,e,s){var i;let r=this._logger.create("_validateIdTokenAttributes");r.debug("decoding ID Token JWT");let n=$.decode((i=t.id_token)!=null?i:"");if(n.sub||r.throw(new Error("ID Token is missing a subject claim")),s&&n.nonce!==s&&r.throw(new Error("nonce in id_token does not match nonce in client storage")),e){let o=$.decode(e);n.sub!==o.sub&&r.throw(new Error("sub in id_token does not match current sub")),n.auth_time&&n.auth_time!==
o.auth_time&&r.throw(new Error("auth_time in id_token does not match original auth_time")),n.azp&&n.azp!==o.azp&&r.throw(new Error("azp in id_token does not match original azp")),!n.azp&&o.azp&&r.throw(new Error("azp not in id_token, but present in original id_token"))}t.profile=n}},F=class te{constructor(e){this.id=e.id||p.generateUUIDv4(),this.data=e.data,e.created&&e.created>0?this.created=e.created:this.created=B.getEpochTime(),this.request_type=e.request_type,this.url_state=e.url_state}toStorageString(){
return new g("State").create("toStorageString"),JSON.stringify({id:this.id,data:this.data,created:this.created,request_type:this.request_type,url_state:this.url_state})}static fromStorageString(e){return g.createStatic("State","fromStorageString"),Promise.resolve(new te(JSON.parse(e)))}static async clearStaleState(e,s){let i=g.createStatic("State","clearStaleState"),r=B.getEpochTime()-s,n=await e.getAllKeys();i.debug("got keys",n);for(let o=0;o<n.length;o++){let a=n[o],c=await e.get(a),d=!1;if(c)
try{let l=await te.fromStorageString(c);i.debug("got item from key:",a,l.created),l.created<=r&&(d=!0)}catch(l){i.error("Error parsing state for key:",a,l),d=!0}else i.debug("no item in storage for key:",a),d=!0;d&&(i.debug("removed item for key:",a),e.remove(a))}}},Se=class se extends F{constructor(e){super(e),this.code_verifier=e.code_verifier,this.code_challenge=e.code_challenge,this.authority=e.authority,this.client_id=e.client_id,this.redirect_uri=e.redirect_uri,this.scope=e.scope,this.client_secret=
e.client_secret,this.extraTokenParams=e.extraTokenParams,this.response_mode=e.response_mode,this.skipUserInfo=e.skipUserInfo,this.nonce=e.nonce}static async create(e){let s=e.code_verifier===!0?p.generateCodeVerifier():e.code_verifier||void 0,i=s?await p.generateCodeChallenge(s):void 0;return new se({...e,code_verifier:s,code_challenge:i})}toStorageString(){return new g("SigninState").create("toStorageString"),JSON.stringify({id:this.id,data:this.data,created:this.created,request_type:this.request_type,
url_state:this.url_state,code_verifier:this.code_verifier,authority:this.authority,client_id:this.client_id,redirect_uri:this.redirect_uri,scope:this.scope,client_secret:this.client_secret,extraTokenParams:this.extraTokenParams,response_mode:this.response_mode,skipUserInfo:this.skipUserInfo,nonce:this.nonce})}static fromStorageString(e){g.createStatic("SigninState","fromStorageString");let s=JSON.parse(e);return se.create(s)}},ve=class be{constructor(e){this.url=e.url,this.state=e.state}static async create({
url:e,authority:s,client_id:i,redirect_uri:r,response_type:n,scope:o,state_data:a,response_mode:c,request_type:d,client_secret:l,nonce:h,url_state:u,resource:w,skipUserInfo:A,extraQueryParams:q,extraTokenParams:M,disablePKCE:D,dpopJkt:R,omitScopeWhenRequesting:N,...I}){if(!e)throw this._logger.error("create: No url passed"),new Error("url");if(!i)throw this._logger.error("create: No client_id passed"),new Error("client_id");if(!r)throw this._logger.error("create: No redirect_uri passed"),new Error(
"redirect_uri");if(!n)throw this._logger.error("create: No response_type passed"),new Error("response_type");if(!o)throw this._logger.error("create: No scope passed"),new Error("scope");if(!s)throw this._logger.error("create: No authority passed"),new Error("authority");let k=await Se.create({data:a,request_type:d,url_state:u,code_verifier:!D,client_id:i,authority:s,redirect_uri:r,response_mode:c,client_secret:l,scope:o,extraTokenParams:M,skipUserInfo:A,nonce:h}),_=new URL(e);_.searchParams.append(
"client_id",i),_.searchParams.append("redirect_uri",r),_.searchParams.append("response_type",n),N||_.searchParams.append("scope",o),h&&_.searchParams.append("nonce",h),R&&_.searchParams.append("dpop_jkt",R);let T=k.id;u&&(T=`${T}${C}${u}`),_.searchParams.append("state",T),k.code_challenge&&(_.searchParams.append("code_challenge",k.code_challenge),_.searchParams.append("code_challenge_method","S256")),w&&(Array.isArray(w)?w:[w]).forEach(b=>_.searchParams.append("resource",b));for(let[P,b]of Object.
entries({response_mode:c,...I,...q}))b!=null&&_.searchParams.append(P,b.toString());return new be({url:_.href,state:k})}};ve._logger=new g("SigninRequest");var ct=ve,dt="openid",X=class{constructor(t){if(this.access_token="",this.token_type="",this.profile={},this.state=t.get("state"),this.session_state=t.get("session_state"),this.state){let e=decodeURIComponent(this.state).split(C);this.state=e[0],e.length>1&&(this.url_state=e.slice(1).join(C))}this.error=t.get("error"),this.error_description=t.
get("error_description"),this.error_uri=t.get("error_uri"),this.code=t.get("code")}get expires_in(){if(this.expires_at!==void 0)return this.expires_at-B.getEpochTime()}set expires_in(t){typeof t=="string"&&(t=Number(t)),t!==void 0&&t>=0&&(this.expires_at=Math.floor(t)+B.getEpochTime())}get isOpenId(){var t;return((t=this.scope)==null?void 0:t.split(" ").includes(dt))||!!this.id_token}},lt=class{constructor({url:t,state_data:e,id_token_hint:s,post_logout_redirect_uri:i,extraQueryParams:r,request_type:n,
client_id:o,url_state:a}){if(this._logger=new g("SignoutRequest"),!t)throw this._logger.error("ctor: No url passed"),new Error("url");let c=new URL(t);if(s&&c.searchParams.append("id_token_hint",s),o&&c.searchParams.append("client_id",o),i&&(c.searchParams.append("post_logout_redirect_uri",i),e||a)){this.state=new F({data:e,request_type:n,url_state:a});let d=this.state.id;a&&(d=`${d}${C}${a}`),c.searchParams.append("state",d)}for(let[d,l]of Object.entries({...r}))l!=null&&c.searchParams.append(d,
l.toString());this.url=c.href}},ht=class{constructor(t){if(this.state=t.get("state"),this.state){let e=decodeURIComponent(this.state).split(C);this.state=e[0],e.length>1&&(this.url_state=e.slice(1).join(C))}this.error=t.get("error"),this.error_description=t.get("error_description"),this.error_uri=t.get("error_uri")}},ut=["nbf","jti","auth_time","nonce","acr","amr","azp","at_hash"],gt=["sub","iss","aud","exp","iat"],pt=class{constructor(t){this._settings=t,this._logger=new g("ClaimsService")}filterProtocolClaims(t){
let e={...t};if(this._settings.filterProtocolClaims){let s;Array.isArray(this._settings.filterProtocolClaims)?s=this._settings.filterProtocolClaims:s=ut;for(let i of s)gt.includes(i)||delete e[i]}return e}mergeClaims(t,e){let s={...t};for(let[i,r]of Object.entries(e))if(s[i]!==r)if(Array.isArray(s[i])||Array.isArray(r))if(this._settings.mergeClaimsStrategy.array=="replace")s[i]=r;else{let n=Array.isArray(s[i])?s[i]:[s[i]];for(let o of Array.isArray(r)?r:[r])n.includes(o)||n.push(o);s[i]=n}else typeof s[i]==
"object"&&typeof r=="object"?s[i]=this.mergeClaims(s[i],r):s[i]=r;return s}},_t=class{constructor(t,e){this.keys=t,this.nonce=e}},re=class{constructor(t,e){this._logger=new g("OidcClient"),this.settings=t instanceof we?t:new we(t),this.metadataService=e??new et(this.settings),this._claimsService=new pt(this.settings),this._validator=new at(this.settings,this.metadataService,this._claimsService),this._tokenClient=new ye(this.settings,this.metadataService)}async createSigninRequest({state:t,request:e,
request_uri:s,request_type:i,id_token_hint:r,login_hint:n,skipUserInfo:o,nonce:a,url_state:c,response_type:d=this.settings.response_type,scope:l=this.settings.scope,redirect_uri:h=this.settings.redirect_uri,prompt:u=this.settings.prompt,display:w=this.settings.display,max_age:A=this.settings.max_age,ui_locales:q=this.settings.ui_locales,acr_values:M=this.settings.acr_values,resource:D=this.settings.resource,response_mode:R=this.settings.response_mode,extraQueryParams:N=this.settings.extraQueryParams,
extraTokenParams:I=this.settings.extraTokenParams,dpopJkt:k,omitScopeWhenRequesting:_=this.settings.omitScopeWhenRequesting}){let T=this._logger.create("createSigninRequest");if(d!=="code")throw new Error("Only the Authorization Code flow (with PKCE) is supported");let P=await this.metadataService.getAuthorizationEndpoint();T.debug("Received authorization endpoint",P);let b=await ct.create({url:P,authority:this.settings.authority,client_id:this.settings.client_id,redirect_uri:h,response_type:d,scope:l,
state_data:t,url_state:c,prompt:u,display:w,max_age:A,ui_locales:q,id_token_hint:r,login_hint:n,acr_values:M,dpopJkt:k,resource:D,request:e,request_uri:s,extraQueryParams:N,extraTokenParams:I,request_type:i,response_mode:R,client_secret:this.settings.client_secret,skipUserInfo:o,nonce:a,disablePKCE:this.settings.disablePKCE,omitScopeWhenRequesting:_});await this.clearStaleState();let j=b.state;return await this.settings.stateStore.set(j.id,j.toStorageString()),b}async readSigninResponseState(t,e=!1){
let s=this._logger.create("readSigninResponseState"),i=new X(fe.readParams(t,this.settings.response_mode));if(!i.state)throw s.throw(new Error("No state in response")),null;let r=await this.settings.stateStore[e?"remove":"get"](i.state);if(!r)throw s.throw(new Error("No matching state found in storage")),null;return{state:await Se.fromStorageString(r),response:i}}async processSigninResponse(t,e,s=!0){let i=this._logger.create("processSigninResponse"),{state:r,response:n}=await this.readSigninResponseState(
t,s);if(i.debug("received state from storage; validating response"),this.settings.dpop&&this.settings.dpop.store){let o=await this.getDpopProof(this.settings.dpop.store);e={...e,DPoP:o}}try{await this._validator.validateSigninResponse(n,r,e)}catch(o){if(o instanceof ee&&this.settings.dpop){let a=await this.getDpopProof(this.settings.dpop.store,o.nonce);e.DPoP=a,await this._validator.validateSigninResponse(n,r,e)}else throw o}return n}async getDpopProof(t,e){let s,i;return(await t.getAllKeys()).includes(
this.settings.client_id)?(i=await t.get(this.settings.client_id),i.nonce!==e&&e&&(i.nonce=e,await t.set(this.settings.client_id,i))):(s=await p.generateDPoPKeys(),i=new _t(s,e),await t.set(this.settings.client_id,i)),await p.generateDPoPProof({url:await this.metadataService.getTokenEndpoint(!1),httpMethod:"POST",keyPair:i.keys,nonce:i.nonce})}async processResourceOwnerPasswordCredentials({username:t,password:e,skipUserInfo:s=!1,extraTokenParams:i={}}){let r=await this._tokenClient.exchangeCredentials(
{username:t,password:e,...i}),n=new X(new URLSearchParams);return Object.assign(n,r),await this._validator.validateCredentialsResponse(n,s),n}async useRefreshToken({state:t,redirect_uri:e,resource:s,timeoutInSeconds:i,extraHeaders:r,extraTokenParams:n}){var o;let a=this._logger.create("useRefreshToken"),c;if(this.settings.refreshTokenAllowedScope===void 0)c=t.scope;else{let h=this.settings.refreshTokenAllowedScope.split(" ");c=(((o=t.scope)==null?void 0:o.split(" "))||[]).filter(w=>h.includes(w)).
join(" ")}if(this.settings.dpop&&this.settings.dpop.store){let h=await this.getDpopProof(this.settings.dpop.store);r={...r,DPoP:h}}let d;try{d=await this._tokenClient.exchangeRefreshToken({refresh_token:t.refresh_token,scope:c,redirect_uri:e,resource:s,timeoutInSeconds:i,extraHeaders:r,...n})}catch(h){if(h instanceof ee&&this.settings.dpop)r.DPoP=await this.getDpopProof(this.settings.dpop.store,h.nonce),d=await this._tokenClient.exchangeRefreshToken({refresh_token:t.refresh_token,scope:c,redirect_uri:e,
resource:s,timeoutInSeconds:i,extraHeaders:r,...n});else throw h}let l=new X(new URLSearchParams);return Object.assign(l,d),a.debug("validating response",l),await this._validator.validateRefreshResponse(l,{...t,scope:c}),l}async createSignoutRequest({state:t,id_token_hint:e,client_id:s,request_type:i,url_state:r,post_logout_redirect_uri:n=this.settings.post_logout_redirect_uri,extraQueryParams:o=this.settings.extraQueryParams}={}){let a=this._logger.create("createSignoutRequest"),c=await this.metadataService.
getEndSessionEndpoint();if(!c)throw a.throw(new Error("No end session endpoint")),null;a.debug("Received end session endpoint",c),!s&&n&&!e&&(s=this.settings.client_id);let d=new lt({url:c,id_token_hint:e,client_id:s,post_logout_redirect_uri:n,state_data:t,extraQueryParams:o,request_type:i,url_state:r});await this.clearStaleState();let l=d.state;return l&&(a.debug("Signout request has state to persist"),await this.settings.stateStore.set(l.id,l.toStorageString())),d}async readSignoutResponseState(t,e=!1){
let s=this._logger.create("readSignoutResponseState"),i=new ht(fe.readParams(t,this.settings.response_mode));if(!i.state){if(s.debug("No state in response"),i.error)throw s.warn("Response was error:",i.error),new H(i);return{state:void 0,response:i}}let r=await this.settings.stateStore[e?"remove":"get"](i.state);if(!r)throw s.throw(new Error("No matching state found in storage")),null;return{state:await F.fromStorageString(r),response:i}}async processSignoutResponse(t){let e=this._logger.create(
"processSignoutResponse"),{state:s,response:i}=await this.readSignoutResponseState(t,!0);return s?(e.debug("Received state from storage; validating response"),this._validator.validateSignoutResponse(i,s)):e.debug("No state from storage; skipping response validation"),i}clearStaleState(){return this._logger.create("clearStaleState"),F.clearStaleState(this.settings.stateStore,this.settings.staleStateAgeInSeconds)}async revokeToken(t,e){return this._logger.create("revokeToken"),await this._tokenClient.
revoke({token:t,token_type_hint:e})}};var f=class extends Error{},U=class extends TypeError{};async function W(t,e){try{return await e}catch(s){throw!(s instanceof Error&&["TimeoutError","ErrorTimeout"].includes(s.name))&&!(s instanceof TypeError)?s:new U(`${t} cannot be reached. Check your connection, and try again`,{cause:s})}}var ne="The sign-in service",K=8e3,ft=5*365*24*3600,wt=["server_error","temporarily_unavailable","slow_down","too_many_requests","unknown_error"],z=class t{#e;#s;#i;#n;revokesAll;constructor(e,s,i,r){this.#e=
e,this.#s=s,this.#i=new URLSearchParams(i.authParams),this.#n=r,this.revokesAll=i.revokesAll??!1}static async discover(e,s,i){let r=e.now===void 0?void 0:e.now-Date.now(),n={authority:e.issuer,client_id:e.client,redirect_uri:i,post_logout_redirect_uri:i,max_age:ft,filterProtocolClaims:!1,requestTimeoutInSeconds:K/1e3},o=await W(ne,new re(n).metadataService.getMetadata());e.hasSecret&&(o.token_endpoint=new URL("token",s).href,o.revocation_endpoint&&(o.revocation_endpoint=new URL("revoke",s).href));
let a=o.scopes_supported??[],d=e.isDefaultScope&&a.includes("email")&&!a.includes("offline_access")?e.scope.replace(" offline_access",""):e.scope;return new t(new re({...n,metadata:o,scope:d}),o,e,r)}async signInUrl(e,s){let i=new URL((await this.#e.createSigninRequest({state:e,nonce:crypto.randomUUID()})).url);for(let[o,a]of this.#i)i.searchParams.set(o,a);let r=this.#i.get("prompt")?.split(" ")??[],n=r.includes("select_account")&&!this.#s.end_session_endpoint;return s&&!n&&i.searchParams.set("\
prompt",[...new Set(["login",...r])].join(" ")),i.href}async pageOf(e){let s=await this.#e.readSigninResponseState(e.href).catch(()=>{});return s&&String(s.state.data)}async redeem(e){return ke(await W(ne,this.#e.processSigninResponse(e.href)),this.#n)}async renew({id:e,refresh:s,scope:i,profile:r}){if(!s)throw new f("The token has expired");let n=fetch(await this.#e.metadataService.getTokenEndpoint(!1),{method:"POST",headers:{Accept:"application/json"},body:new URLSearchParams({grant_type:"refr\
esh_token",refresh_token:s,client_id:this.#e.settings.client_id,scope:i}),signal:AbortSignal.timeout(K)}),o=await mt(await W(ne,n));if(!o.id_token||o.id_token===e)throw new f("The provider renews no ID tokens");let a=ke({scope:i,...o,refresh_token:o.refresh_token??s},this.#n),{sub:c,auth_time:d}=a.profile;if(c!==r.sub||d&&d!==r.auth_time)throw new f("The renewed token belongs to another login");return a}async revoke({refresh:e}){e&&await this.#e.revokeToken(e,"refresh_token").catch(()=>{})}async signOutUrl(e){
let{client_id:s,redirect_uri:i}=this.#e.settings,r={logout_uri:i};return(await this.#e.createSignoutRequest({client_id:s,extraQueryParams:r,...e&&{id_token_hint:e.id}})).url}};async function mt(t){let{ok:e,status:s}=t,i=await t.json().catch(()=>null);if(e&&i&&!i.error)return i;let r=[`status ${s}`,i?.error,i?.error_description].filter(Boolean).join(", "),n=s>=500||s===408||s===429;throw(i?.error?!wt.includes(i.error):s===400||s===401)&&!n?new f(`The provider has ended the login: ${r}`):new Error(
`The provider has not renewed the token: ${r}. Try again`)}function ke({id_token:t,refresh_token:e,scope:s="openid"},i){if(!t)throw new Error('The provider has sent no ID token. Put "openid" into the Scope of login.Config');let r=atob((t.split(".")[1]??"").replaceAll("-","+").replaceAll("_","/")),n=JSON.parse(new TextDecoder().decode(Uint8Array.from(r,a=>a.charCodeAt(0)))),o=yt(n,i);return{id:t,refresh:e,scope:s,profile:n,renewAt:Date.now()+o-Math.min(o/2,6e4)}}function yt({iat:t,exp:e},s){let i=1e3*
(e-t);if(s===void 0)return i;let r=1e3*e-(Date.now()+s);return Math.min(i,Math.max(r,i/4))}function Te({identity:t,knownErasure:e,replaced:s=[]},{principal:i}){return t?.principal!==i||e===void 0||s.length>0}function Pe(t,e,s){let i=V(Ee(t),e.principal),r=V(t.toErase??[],e.principal);if(s===void 0)return{...t,identity:e,replaced:i,toErase:r};let n=t.knownErasure??0,o=s>n?i:[];return{...t,identity:e,knownErasure:Math.max(n,s),replaced:[],toErase:[...r,...o]}}function oe(t,e){let s=e?Ee(t):[];return{signedOut:!0,toErase:[...t.toErase??[],...s]}}function Ee({identity:t,replaced:e=[]}){return t?
[...e,t.principal]:e}function V(t,e){return t.filter(s=>s!==e)}var Re,ae;function Ie(t){return t?.contentWindow??globalThis}function O(){return Ie(Re)}function St(t){return t?.name??""}function xe(t=O(),e="martinelli probe"){return new Promise(i=>{let r=t.indexedDB.open(e);r.onupgradeneeded=()=>r.transaction?.abort(),r.onerror=()=>i(r.error?.name==="UnknownError"?r.error:void 0),r.onsuccess=()=>{r.result.close(),i(void 0)}}).catch(()=>{})}function ce(){return ae??=vt().catch(()=>{}).finally(()=>ae=void 0),ae}async function vt(){if(!await xe())return;let t=document.createElement("iframe");t.style.display="none",document.documentElement.append(t),
await xe(Ie(t))?t.remove():Re=t}async function Q(t){let e=O();try{return await t(e.indexedDB)}catch(s){if(St(s)!=="UnknownError"||(await ce(),O()===e))throw s;return t(O().indexedDB)}}function de(t){return`${t} files`}function Ce(t){return`${t} cached`}function Ue(t){try{return t(localStorage)}catch{return}}function le(t){Ue(e=>e.setItem(Ce(t),"")),Ue(e=>e.removeItem(Ce(t)))}function Oe(t,e,s=""){return`${t} ${e} ${s}`}function bt({user:t,app:e=""}){if(!t||typeof t!="string")throw new TypeError("Set the option user of offline() to the principal of who has signed in, with the silos' Prefix");return`martinelli/${encodeURIComponent(e)}/${encodeURIComponent(t)}`}function kt(){return navigator.storage}async function Tt(t){let e=bt(t),s=new BroadcastChannel(e),i=()=>s.postMessage({type:"erase"});s.onmessage=({data:r})=>r.type==="hello"&&i(),i(),le(e);try{await E(Oe(e,"office"),async()=>{await Promise.all([e,de(e)].map(
r=>Q(n=>Pt(n,r)))),await Et(e)})}finally{le(e),s.close()}}async function Ae(t){await ce();let{indexedDB:e}=O(),s=new Set([""]),i="databases"in e?await e.databases():[];for(let{name:r=""}of i){let n=r.split("/")[1]??"",o=`martinelli/${n}/${encodeURIComponent(t)}`;(r===o||r===de(o))&&s.add(decodeURIComponent(n))}await Promise.all([...s].map(r=>Tt({app:r,user:t})))}function Pt(t,e){return new Promise((s,i)=>{let r=t.deleteDatabase(e);r.onsuccess=s,r.onerror=()=>i(r.error??new Error(`The browser has\
 not deleted the database ${e}`))})}async function Et(t){let e=await kt()?.getDirectory?.().catch(()=>{});for(let s=1;;s++)try{await e?.removeEntry(`martinelli-journal-${encodeURIComponent(t)}`);return}catch(i){if(i.name==="NotFoundError")return;if(s===100)throw i;await new Promise(r=>setTimeout(r,100))}}var G=class{#e;#s;constructor(e,s){this.#e=e,this.#s=new BroadcastChannel(e),this.#s.onmessage=s}read(){return this.#i()}async update(e){let s=await this.#i(e);return this.#s.postMessage("changed"),s}async#i(e){let s=await Q(i=>this.#n(i)).catch(i=>{throw this.#r(i)});return new Promise((i,r)=>{let n=s.transaction("record",e?"readwrite":"readonly"),o=n.objectStore("record"),a=o.get(0),c={};a.onsuccess=()=>{c=a.result??{},e&&o.put(c=e(c),0)},n.oncomplete=()=>i(c),n.onabort=()=>r(this.#r(n.error))}).
finally(()=>s.close())}#n(e){return new Promise((s,i)=>{let r=e.open(this.#e);r.onupgradeneeded=()=>r.result.createObjectStore("record"),r.onsuccess=()=>s(r.result),r.onerror=()=>i(r.error??new Error("IndexedDB has failed"))})}#r(e){return new Error(`The browser cannot use the database "${this.#e}". Allow this site to store data`,{cause:e})}};var xt=2e3,Rt=5e3,It=1e4,Y=class extends f{};function vs(t={}){return new ue(t).start()}var ue=class{#e;#s;#i;#n;#r;#l;#h;#c=!1;#f=0;#u=!1;constructor({url:e="/login/",redirectUri:s="/",signOutWithToken:i=!1,eraseOnSignOut:r=!1}){this.#e=new URL(e.replace(/\/?$/,"/"),location.href),this.#s=new URL(s,location.href).href,this.#i=i,this.#n=r,this.#r=`martinelli-login ${this.#e.href}`,this.#l=new G(this.#r,()=>{this.#t()})}async start(){if(!isSecureContext)throw new Error("Signing in requires HTTPS.\
 Open the page by https, or at localhost");let e=(await this.#t()).signedOut,s=await this.#P(),i=(await this.#t()).identity;try{await(i?Promise.race([this.#g().catch(Ct),Ne(xt)]):this.#g())}catch(n){if(n instanceof f&&(!s||n instanceof Y&&!e))return this.#y();throw n}await this.#p();let{identity:r}=await this.#t();return r?(this.#h=r.principal,addEventListener("pageshow",()=>{this.#t()}),{...r,token:()=>this.#b(),signOut:()=>this.#E()}):this.start()}async#b(){try{let{id:e}=await this.#_();return this.#k(),
e}catch(e){if(e instanceof f&&!this.#c)return this.#y();throw e}}#k(){if(this.#u)return;this.#u=!0,setTimeout(()=>{this.#u=!1,this.#g().catch(()=>{})},this.#f+Rt-Date.now())}async#g(){this.#f=Date.now();let e=await this.#_(),s=await this.#m(e);if(s.status===401){let n=new f(`The silos refuse the login: ${await s.text()}`);if(e=await this.#_(e.id).catch(o=>{throw o instanceof f?n:o}),s=await this.#m(e),s.status===401)throw n}let i=await he(s),r=Te(await this.#t(),i)?await this.#w(e):void 0;await this.#o(
n=>Me(n.tokens,e)?Pe(n,i,r):n)}async#w({id:e}){try{return(await he(await this.#d("erasure",e))).at}catch{return}}async#T(e){let{knownErasure:s=0}=await this.#t();return s===0?!0:(await this.#w(e)??0)>s}async#p(){let{toErase:e=[]}=await this.#t();if(e.length===0)return;let s=e.map(async r=>{await Ae(r),await this.#o(n=>({...n,toErase:V(n.toErase??[],r)}))}),i=Promise.all(s).catch(r=>console.error("A former user's offline data is not erased yet:",r));await Promise.race([i,Ne(It)])}async#m(e){let s=await this.#d(
"user",e.id);if(!qe(s))return s;let i=new Y(`The silos refuse the login: ${await s.text()}`),r=await this.#T(e);throw await E(this.#r,async()=>{await this.#o(o=>o.tokens?.id===e.id?oe(o,r):o),await(await this.#a().catch(()=>{}))?.revoke(e)}),i}async#_(e){return E(this.#r,async()=>{let{tokens:s}=await this.#t();if(!s||this.#c)throw new f("The user has signed out");if(Date.now()<s.renewAt&&s.id!==e)return s;let i=await(await this.#a()).renew(s);if((await this.#o(n=>n.tokens?.id===s.id?{...n,tokens:i}:
n)).tokens!==i)throw new Error("Another tab has signed in or out. Try again");return i})}async#a(){return z.discover(await he(await this.#d("config")),this.#e,this.#s)}async#y(){await this.#p();let{signedOut:e=!1}=await this.#t(),i=await(await this.#a().catch(r=>{throw e&&r instanceof U?new U(`You are signed out. ${r.message}`,{cause:r}):r})).signInUrl(location.href,e);return De(),location.assign(i),new Promise(()=>{})}async#P(){let e=new URL(location.href),s=o=>e.searchParams.has(o);if(!s("stat\
e")||!(s("code")||s("error")))return!1;let i=await this.#a(),r=await i.pageOf(e);if(r===void 0)return!1;history.replaceState(null,"",r);let n=await i.redeem(e);return await this.#o(o=>Me(o.tokens,n)?{...o,tokens:n}:{tokens:n,toErase:o.toErase??[]}),!0}async#E(){this.#S();let e=await E(this.#r,async()=>{let s=await this.#t();return await this.#o(i=>oe(i,this.#n)),s.tokens});await this.#p();try{let s=await this.#a();e&&(!s.revokesAll||qe(await this.#d("user",e.id)))&&await s.revoke(e),location.assign(
await s.signOutUrl(this.#i?e:void 0))}catch{location.reload()}}#S(){this.#c=!0,document.documentElement.style.display="none",De()}#v(e){return this.#h!==void 0&&this.#h!==e.identity?.principal&&!this.#c&&(this.#S(),E(this.#r,()=>location.reload())),e}async#t(){return this.#v(await this.#l.read())}async#o(e){return this.#v(await this.#l.update(e))}#d(e,s){let i=s?{Authorization:`Bearer ${s}`}:{};return W("The server",fetch(new URL(e,this.#e),{headers:i,signal:AbortSignal.timeout(K)}))}};function qe(t){
return t.headers.get("WWW-Authenticate")?.includes("insufficient_user_authentication")??!1}function Me(t,e){return t?.profile.sub===e.profile.sub&&t.profile.iss===e.profile.iss}async function he(t){if(t.ok&&t.headers.get("Content-Type")==="application/json")return await t.json();let e=t.status>=500?"Try again":"Mount the server's login.Login there";throw new Error(`${t.url} has answered with status ${t.status}, and no login. ${e}`)}function Ct(t){if(t instanceof f)throw t}function De(){addEventListener(
"pageshow",({persisted:t})=>t&&location.reload())}function Ne(t){return new Promise(e=>setTimeout(e,t))}export{vs as signIn};
