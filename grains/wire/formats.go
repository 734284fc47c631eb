package wire

// This file has no code. Its directives describe protobuf messages, from which the encoders and decoders in format_gen.go are
// generated. Each directive gives the message, its Go type ("-" for none), options, and the fields by number. Other types declare
// the same information in struct tags. The types BlockID to Invalid below are visible to applications, so they have no tags.

//pb:message BlockID BlockID decode=decodeBlockID always 1=Client 2=Seq
//pb:message Origin Origin append=Append decode=DecodeOrigin 1=Principal 2=Client 3=Session 4=Direct
//pb:message OverQuota OverQuota append=*Append decode=*decodeOverQuota 1=Quota 2=Wait,clamp=1<<60
//pb:message OperatorError OperatorError decode=*decodeOperatorError 1=Operator 2=Place 3=Element 4=Panic
//pb:message NoRights crdt.NoRights decode=*decodeNoRights 1=Actor 2=Have 3=Want
//pb:message Invalid Invalid decode=*decodeInvalid 1=What 2=Value 3=Reason 4=Example

// An error consists of its text and the errors that it wraps. framework holds indexes into frameworkErrors, and entries holds the
// application's errors. reason is the reason that a rule or a hook gave for refusing a request. Fields 9 to 12 are written only
// with location transparency, and never to untrusted sessions.
//
//pb:message Error - 1=text,type=string 2=framework,type=[]uint64 3=entries,type=[]NumberedError 4=inDoubt,type=BlockID
//pb:fields 5=call,type=BlockID 6=callError,type=CallError 7=quota,type=OverQuota 8=reason,type=string
//pb:fields 9=signatures,type=[]ErrorSignature 10=foreign,type=[]ForeignError 11=noRights,type=NoRights 12=invalid,type=Invalid

// In a CallError, ended is 1 if the call was canceled, and 2 if its deadline passed. own is true if the error belongs to the call
// that is being answered, and not to a call that the method made.
//
//pb:message CallError sentCall decode=decodeSentCall 1=to.Kind 2=to.Key 3=method 4=detail 5=cause,type=Error,once
//pb:fields 6=ended 7=call,if=!v.call.IsZero() 8=own

// A batch holds the next elements of an iterator, and answers a pull, the reader's request (stream.go). Elements and errors are
// delivered in the order in which they are encoded.
//
//pb:message Batch batch given=itemDecoder[R] 1=status,clamp=255 2=elements,type=[]bytes,write=.appendItems,read=c.add
//pb:fields 3=errors,type=[]Error,write=-,read=c.add 4=end 5=detail

// A journal stores segments of events, and a snapshot of its state (journal.go). If a build has a fingerprint of its fold, the
// function that applies events, it stores its snapshot in the field nested, after the snapshot of builds without a fingerprint.
//
//pb:message JournalSnapshot snapshot 1=count 2=next,cast 3=state,has=hasState 4=nested,type=JournalSnapshot,read=.readNested 5=fingerprint
//pb:message Segment segment 1=from 2=events,type=bytes,enc=v.codec.Append,dec=v.codec.Decode

// An entry of a session token (session.go) belongs to a variable or to a view. A stamp identifies a state that the reader has
// seen. A variable's stamp is five varints, the fields of Stamp: silo, run, number, view and hash. A view's stamp is three, the
// fields of ViewStamp: ingress, number and hash.
//
//pb:message SessionEntry - 1=name,type=string 2=key,type=string 3=stamps,type=[]bytes 4=viewStamp,type=bytes
//pb:message Session - 1=entries,type=[]SessionEntry
