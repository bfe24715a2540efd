using System.Buffers.Binary;
using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Sasl;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>Authenticates clients by <c>auth</c> requests and SASL, and checks the schemes that the configuration requires.</summary>
internal sealed class ClientAuthenticator(ReplicaOptions options)
{
    private static readonly byte[] NoToken = [0xFF, 0xFF, 0xFF, 0xFF];
    private readonly AccessPolicy _policy = new(options);
    private readonly List<ReplicaEffect.Authenticate> _asked = [];

    /// <summary>Whether clients may use SASL.</summary>
    public bool OffersSasl => options.Sasl;

    /// <summary>Whether a client satisfies the required schemes.</summary>
    public bool IsAuthenticated(ConnectedClient client)
    {
        if (ReferenceEquals(client.AuthenticatedAs, client.Credentials))
        {
            return true;
        }

        if (!_policy.Admits(client.Credentials))
        {
            return false;
        }

        client.AuthenticatedAs = client.Credentials;
        return true;
    }

    /// <summary>Evaluates an <c>auth</c> request.</summary>
    /// <returns>Whether it is valid.</returns>
    public bool Authenticate(ConnectedClient client, ReadOnlySpan<byte> body)
    {
        var reader = new JuteReader(body);
        var packet = AuthPacket.Read(ref reader);
        var scheme = Encoding.UTF8.GetString(packet.Scheme);
        if (_policy.Authenticate(client.Credentials, scheme, packet.Auth) is not { } caller)
        {
            return false;
        }

        client.Credentials = caller;
        return true;
    }

    /// <summary>Asks the host to evaluate a SASL token.</summary>
    public void EvaluateSaslToken(ConnectedClient client, ReadOnlyMemory<byte> body)
    {
        var reader = new JuteReader(body.Span);
        var length = reader.ReadBuffer().Length;
        _asked.Add(new ReplicaEffect.Authenticate(client.Id, body.Slice(reader.Position - length, length)));
    }

    /// <summary>Applies the host's result to the client.</summary>
    /// <returns>The reply.</returns>
    public (PendingReplyKind Kind, ErrorCode Error, ReadOnlyMemory<byte> Body) Authenticate(ConnectedClient client, SaslAnswer answer)
    {
        if (answer.Failure is not null || answer.Name?.Length > AuthSchemes.LongestUser)
        {
            return options.RequiredSchemes.Contains(AuthSchemes.Sasl)
                ? (PendingReplyKind.ReadyThenClose, ErrorCode.SessionClosedRequireSaslAuth, NoToken)
                : options.KeepsUnproven ? (PendingReplyKind.Ready, ErrorCode.Ok, NoToken)
                : (PendingReplyKind.ReadyThenClose, ErrorCode.AuthFailed, NoToken);
        }

        if (answer.Name is { } name)
        {
            client.Credentials = _policy.WithSaslName(client.Credentials, name);
        }

        return (PendingReplyKind.Ready, ErrorCode.Ok, answer.Token is { } token ? Record(token.Span) : NoToken);
    }

    /// <summary>Appends the effects that ask the host to evaluate SASL tokens.</summary>
    public void Flush(List<Effect> effects)
    {
        effects.AddRange(_asked);
        _asked.Clear();
    }

    private static byte[] Record(ReadOnlySpan<byte> token)
    {
        var record = new byte[sizeof(int) + token.Length];
        BinaryPrimitives.WriteInt32BigEndian(record, token.Length);
        token.CopyTo(record.AsSpan(sizeof(int)));
        return record;
    }
}
