using GrainKeeper.Core.Jute;

namespace GrainKeeper.Common.Jute;

/// <summary>The first frame of a connection. Clients older than 3.4 omit the last byte.</summary>
/// <param name="protocolVersion">Always 0.</param>
/// <param name="lastZxidSeen">The last zxid that the client has seen.</param>
/// <param name="timeout">The requested session timeout in milliseconds.</param>
/// <param name="sessionId">The session to reattach, or 0.</param>
/// <param name="password">The password of the session. It must never be logged.</param>
/// <param name="readOnly">Whether the client accepts a read-only server; null if the client is too old to send it.</param>
internal readonly ref struct ConnectRequest(
    int protocolVersion, long lastZxidSeen, int timeout, long sessionId, ReadOnlySpan<byte> password, bool? readOnly)
{
    /// <summary>Always 0.</summary>
    public int ProtocolVersion { get; } = protocolVersion;

    /// <summary>The last zxid that the client has seen.</summary>
    public long LastZxidSeen { get; } = lastZxidSeen;

    /// <summary>The requested session timeout in milliseconds.</summary>
    public int Timeout { get; } = timeout;

    /// <summary>The session to reattach, or 0.</summary>
    public long SessionId { get; } = sessionId;

    /// <summary>The password of the session. It must never be logged.</summary>
    public ReadOnlySpan<byte> Password { get; } = password;

    /// <summary>Whether the client accepts a read-only server; null if the client is too old to send it.</summary>
    public bool? ReadOnly { get; } = readOnly;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteInt(ProtocolVersion);
        writer.WriteLong(LastZxidSeen);
        writer.WriteInt(Timeout);
        writer.WriteLong(SessionId);
        writer.WriteBuffer(Password);
        if (ReadOnly is { } readOnly)
        {
            writer.WriteBool(readOnly);
        }
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static ConnectRequest Read(scoped ref JuteReader reader)
    {
        var protocolVersion = reader.ReadInt();
        var lastZxidSeen = reader.ReadLong();
        var timeout = reader.ReadInt();
        var sessionId = reader.ReadLong();
        var password = reader.ReadBuffer();
        bool? readOnly = reader.Remaining > 0 ? reader.ReadBool() : null;
        return new ConnectRequest(protocolVersion, lastZxidSeen, timeout, sessionId, password, readOnly);
    }
}

/// <summary>The answer to a <see cref="ConnectRequest"/>. It omits the last byte if the request did.</summary>
/// <param name="protocolVersion">0 for ZooKeeper clients. For GrainKeeper clients, the number of replies that the session caches for resent requests.</param>
/// <param name="timeout">The granted session timeout in milliseconds; 0 if the session is invalid.</param>
/// <param name="sessionId">The session; 0 if it is invalid.</param>
/// <param name="password">The password of the session, 16 bytes. It must never be logged.</param>
/// <param name="readOnly">Whether the server is read-only; null to omit it.</param>
internal readonly ref struct ConnectResponse(int protocolVersion, int timeout, long sessionId, ReadOnlySpan<byte> password, bool? readOnly)
{
    /// <summary>0 for ZooKeeper clients. For GrainKeeper clients, the number of replies that the session caches for resent requests.</summary>
    public int ProtocolVersion { get; } = protocolVersion;

    /// <summary>The granted session timeout in milliseconds; 0 if the session is invalid.</summary>
    public int Timeout { get; } = timeout;

    /// <summary>The session; 0 if it is invalid.</summary>
    public long SessionId { get; } = sessionId;

    /// <summary>The password of the session, 16 bytes. It must never be logged.</summary>
    public ReadOnlySpan<byte> Password { get; } = password;

    /// <summary>Whether the server is read-only; null to omit it.</summary>
    public bool? ReadOnly { get; } = readOnly;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteInt(ProtocolVersion);
        writer.WriteInt(Timeout);
        writer.WriteLong(SessionId);
        writer.WriteBuffer(Password);
        if (ReadOnly is { } readOnly)
        {
            writer.WriteBool(readOnly);
        }
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static ConnectResponse Read(scoped ref JuteReader reader)
    {
        var protocolVersion = reader.ReadInt();
        var timeout = reader.ReadInt();
        var sessionId = reader.ReadLong();
        var password = reader.ReadBuffer();
        bool? readOnly = reader.Remaining > 0 ? reader.ReadBool() : null;
        return new ConnectResponse(protocolVersion, timeout, sessionId, password, readOnly);
    }
}

/// <summary>
/// GrainKeeper extension: a frame that a GrainKeeper client sends before its <see cref="ConnectRequest"/>. It selects a tree and states the client's
/// capabilities. A server without support for it, such as ZooKeeper, reads it as a ConnectRequest with a password of
/// impossible length, and closes the connection before it creates a session.
/// </summary>
/// <param name="Ensemble">The name of the ensemble. A server of another ensemble refuses the connection.</param>
/// <param name="Tree">The tree.</param>
/// <param name="Description">The client's application.</param>
/// <param name="ReplyCacheSize">The number of replies that a new session caches for resent writes; 0 for none.</param>
/// <remarks>
/// The fields are: the magic number (int), the purpose (int: 0 for a session, 1 for calls), the size of the reply cache
/// (int), 0 (int), 0 (long), −2 (int), the ensemble, the tree, the application, the host, the process (int) and the
/// version. A text is a length and UTF-8, and numbers are big-endian. The reply has the magic number, the server's id
/// (int) and the refusal. The server's last frame has −100 (int), and the reason why the connection closes.
/// </remarks>
internal sealed record HandshakeRequest(string Ensemble, string Tree, string Description, int ReplyCacheSize)
{
    /// <summary>The maximum size of the frame in bytes.</summary>
    public const int MaxBytes = 1_024;

    /// <summary>The first field of the frame. A ConnectRequest begins with 0.</summary>
    public const int Magic = 0x47724B70;

    /// <summary>The description with which a server of a pair calls the other ensemble.</summary>
    internal const string OfPairedServer = "a server of the other ensemble";

    // An invalid length. It is written where a ConnectRequest has the length of its password, so that a server without handshakes rejects the frame.
    private const int NoLength = -2;

    /// <summary>
    /// Whether the connection is for calls about the ensemble, its trees and its transactions (<see cref="OpCode.GetServerInfo"/> and later codes),
    /// without a session. No ConnectRequest follows.
    /// </summary>
    public bool IsForCalls { get; init; }

    /// <summary>The application with its host, process and version. A server of a pair omits these three.</summary>
    public ClientName Name { get; init; } = new(Description, null, null, null);

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteInt(Magic);
        writer.WriteInt(IsForCalls ? 1 : 0);
        writer.WriteInt(ReplyCacheSize);
        writer.WriteInt(0);
        writer.WriteLong(0);
        writer.WriteInt(NoLength);
        writer.WriteString(Ensemble);
        writer.WriteString(Tree);
        writer.WriteString(Description);
        if (Name is not { Host: null, ProcessId: null, Version: null })
        {
            writer.WriteString(Name.Host ?? string.Empty);
            writer.WriteInt(Name.ProcessId ?? 0);
            writer.WriteString(Name.Version ?? string.Empty);
        }
    }

    /// <summary>Reads a record. Further data belongs to a later version and can be ignored.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static HandshakeRequest Read(scoped ref JuteReader reader)
    {
        if (reader.ReadInt() != Magic)
        {
            throw new JuteFormatException("this is not a handshake request");
        }

        var purpose = reader.ReadInt();
        if (purpose is < 0 or > 1)
        {
            throw new JuteFormatException($"connection purpose {purpose} is unknown");
        }

        var keptResults = reader.ReadInt();
        reader.ReadInt();
        reader.ReadLong();
        reader.ReadInt();
        var request = new HandshakeRequest(reader.ReadString(), reader.ReadString(), reader.ReadString(), keptResults);
        var name = reader.Remaining == 0
            ? request.Name
            : new(request.Description, reader.ReadString(), reader.ReadInt(), reader.ReadString());
        return request with { IsForCalls = purpose == 1, Name = name };
    }
}

/// <summary>The answer to a <see cref="HandshakeRequest"/>. After a refusal the server closes the connection.</summary>
/// <param name="Server">The id of the server.</param>
/// <param name="Refusal">The reason why the server refuses the client; empty if it accepts.</param>
internal sealed record HandshakeResponse(int Server, string Refusal)
{
    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteInt(HandshakeRequest.Magic);
        writer.WriteInt(Server);
        writer.WriteString(Refusal);
    }

    /// <summary>Reads a record. Further data belongs to a later version and can be ignored.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record: the server does not support handshakes.</exception>
    public static HandshakeResponse Read(scoped ref JuteReader reader) => reader.ReadInt() == HandshakeRequest.Magic
        ? new HandshakeResponse(reader.ReadInt(), reader.ReadString())
        : throw new JuteFormatException("this is not a handshake response");
}
