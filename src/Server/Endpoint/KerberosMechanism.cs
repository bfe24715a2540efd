using System.Buffers;
using System.Net.Security;
using GrainKeeper.Core.Sasl;
using GrainKeeper.Platform.Native;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Endpoint;

/// <summary>Authenticates clients by Kerberos tickets, with SASL's GSSAPI mechanism.</summary>
internal sealed class KerberosMechanism : ISaslMechanism
{
    private readonly KerberosSettings _settings;

    public KerberosMechanism(KerberosSettings settings)
    {
        _settings = settings;
        KerberosLibrary.UseKeys(settings.Keytab);
    }

    public ISaslExchange Begin() =>
        new GssapiExchange(new NegotiateAuthentication(new NegotiateAuthenticationServerOptions { Package = "Kerberos", RequiredProtectionLevel = ProtectionLevel.None }), _settings);
}

/// <summary>
/// The server side of SASL's GSSAPI mechanism (RFC 4752): it establishes a Kerberos context and then negotiates the protection of the
/// connection, which is always none.
/// </summary>
/// <param name="negotiation">The context. It is disposed at the end of the exchange. If a client disconnects earlier, the garbage collector
/// releases it.</param>
/// <param name="settings">Defines how names are written in ACLs.</param>
internal sealed class GssapiExchange(NegotiateAuthentication negotiation, KerberosSettings settings) : ISaslExchange
{
    private const int MaxTokenLength = 65_536;
    private const byte NoLayer = 1;
    private NegotiateAuthentication? _context = negotiation;
    private bool _offered;

    public SaslAnswer Answer(ReadOnlySpan<byte> token)
    {
        if (_context is not { } context)
        {
            return new SaslAnswer(Failure: "the exchange has already ended");
        }

        var answer = token.Length > MaxTokenLength ? new SaslAnswer(Failure: $"the token has more than {MaxTokenLength} bytes") : Answer(context, token);
        if (answer.Name is not null || answer.Failure is not null)
        {
            context.Dispose();
            _context = null;
        }

        return answer;
    }

    private SaslAnswer Answer(NegotiateAuthentication context, ReadOnlySpan<byte> token)
    {
        if (_offered)
        {
            return Choose(context, token);
        }

        if (context.IsAuthenticated)
        {
            return Offer(context);
        }

        if (token.IsEmpty)
        {
            // The client expects an initial, empty message from the server.
            return new SaslAnswer(ReadOnlyMemory<byte>.Empty);
        }

        var answer = context.GetOutgoingBlob(token, out var status);
        return status switch
        {
            NegotiateAuthenticationStatusCode.Completed when answer is null or [] => Offer(context),
            NegotiateAuthenticationStatusCode.Completed or NegotiateAuthenticationStatusCode.ContinueNeeded => new SaslAnswer(answer),
            _ => new SaslAnswer(Failure: $"the Kerberos ticket was refused ({status}); check the principal, the keytab and the clocks, and that Kerberos can write to /var/tmp"),
        };
    }

    private SaslAnswer Offer(NegotiateAuthentication context)
    {
        var wrapped = new ArrayBufferWriter<byte>();
        _offered = true;
        return context.Wrap([NoLayer, 0, 0, 0], wrapped, requestEncryption: false, out _) == NegotiateAuthenticationStatusCode.Completed
            ? new SaslAnswer(wrapped.WrittenMemory)
            : new SaslAnswer(Failure: "the Kerberos context cannot sign messages");
    }

    // Completes the exchange. The authorization name that the client requests is ignored: its identity is the name in its ticket.
    private SaslAnswer Choose(NegotiateAuthentication context, ReadOnlySpan<byte> token)
    {
        var plain = new ArrayBufferWriter<byte>();
        return context.Unwrap(token, plain, out _) != NegotiateAuthenticationStatusCode.Completed || plain.WrittenCount < 4 || plain.WrittenSpan[0] != NoLayer
            ? new SaslAnswer(Failure: "the client requests a protection that was not offered")
            : new SaslAnswer(Name: settings.NameOf(context.RemoteIdentity.Name!));
    }
}
