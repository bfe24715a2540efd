using System.Buffers;
using System.Text;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Jute;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Sessions;

/// <summary>The identities that a session authenticates on each of its connections. Safe for any thread. Credentials are never logged.</summary>
internal sealed class SessionAuthenticator
{
    /// <summary>The maximum number of identities, more than any client needs. Without it a client that adds one with every request would grow without limit.</summary>
    private const int MaxIdentities = 100;

    private readonly Lock _lock = new();
    private readonly List<AuthData> _authData = [];
    private readonly Queue<AuthData> _inFlight = [];
    private Exception? _closed;

    /// <summary>Adds an identity, which is sent with the next frames.</summary>
    /// <returns>A task that completes when a server has accepted the identity.</returns>
    internal Task Add(string scheme, byte[] auth)
    {
        lock (_lock)
        {
            if (_closed is not null)
            {
                return Task.FromException(_closed);
            }

            if (_authData.Count == MaxIdentities)
            {
                var message = $"a session can authenticate at most {MaxIdentities} identities";
                return Task.FromException(new ThrottledException(message) { IsTransient = false });
            }

            var body = new ArrayBufferWriter<byte>();
            new AuthPacket(0, Encoding.UTF8.GetBytes(scheme), auth).Write(new JuteWriter(body));
            var authData = new AuthData(scheme, auth, body.WrittenSpan.ToArray());
            _authData.Add(authData);
            return authData.Accepted.Task;
        }
    }

    /// <summary>Returns the identities that servers have accepted, for calls that do not use the session's connection.</summary>
    internal TransactionProof[] GetAccepted()
    {
        lock (_lock)
        {
            return [.. _authData.Where(p => p.Accepted.Task.IsCompletedSuccessfully).Select(p => new TransactionProof(p.Scheme, p.Auth)).TakeLast(TransactionProof.MaxCount)];
        }
    }

    /// <summary>Whether the session has no credentials. It may lag behind another thread.</summary>
    internal bool IsEmpty => _authData.Count == 0;

    /// <summary>Writes all identities, for a new connection.</summary>
    internal void WriteAll(FrameWriter frames)
    {
        lock (_lock)
        {
            _inFlight.Clear();
            foreach (var authData in _authData)
            {
                Write(authData, frames);
            }
        }
    }

    /// <summary>Writes the identities that were not sent over this connection yet.</summary>
    internal void WriteUnsent(FrameWriter frames)
    {
        lock (_lock)
        {
            foreach (var authData in _authData.Where(p => !p.IsSent))
            {
                Write(authData, frames);
            }
        }
    }

    /// <summary>Processes a server's answer to the oldest identity in flight.</summary>
    /// <exception cref="AuthFailedException">The identity was not accepted: the session cannot continue.</exception>
    internal void ProcessReply(ErrorCode error)
    {
        AuthData? authData;
        lock (_lock)
        {
            _inFlight.TryDequeue(out authData);
        }

        if (error == ErrorCode.Ok)
        {
            authData?.Accepted.TrySetResult();
            return;
        }

        throw new AuthFailedException($"the servers did not accept the credentials of scheme '{authData?.Scheme}'");
    }

    internal void Close(Exception reason)
    {
        lock (_lock)
        {
            _closed ??= reason;
            foreach (var authData in _authData)
            {
                if (authData.Accepted.TrySetException(reason))
                {
                    // Mark the exception as observed, because there may be no caller that awaits the task.
                    _ = authData.Accepted.Task.Exception;
                }
            }
        }
    }

    private void Write(AuthData authData, FrameWriter frames)
    {
        frames.Request(ReservedXid.Auth, OpCode.Auth, authData.Body);
        authData.IsSent = true;
        _inFlight.Enqueue(authData);
    }

    private sealed class AuthData(string scheme, byte[] auth, byte[] body)
    {
        internal string Scheme => scheme;

        internal byte[] Auth => auth;

        internal byte[] Body => body;

        internal bool IsSent { get; set; }

        internal TaskCompletionSource Accepted { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
    }
}
