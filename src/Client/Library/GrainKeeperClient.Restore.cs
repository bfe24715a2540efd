using System.Buffers;
using System.Globalization;
using System.Text;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Restore;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client;

/// <content>The operations with which bulk loads and <c>gk</c> copy nodes exactly.</content>
public sealed partial class GrainKeeperClient
{
    /// <summary>The maximum size of all operations of a multi, as <see cref="SizeOf"/> counts it.</summary>
    internal int MaxMultiBytes => _session.MaxFrame - RestoreRequests.MultiOverhead;

    /// <summary>Reads the server's <see cref="SettingsNode"/>.</summary>
    internal Task<IReadOnlyDictionary<string, string>> ReadSettingsAsync(CancellationToken token) => _session.SendAsync(
        new PendingRequest<IReadOnlyDictionary<string, string>>(
            OpCode.GetData,
            RequestBodies.PathWatch(Encoding.ASCII.GetBytes(SettingsNode.Path), watch: false),
            SettingsNode.Path,
            static (ref JuteReader r) => SettingsNode.Parse(r.ReadBuffer()))
        {
            Accepted = ErrorCode.NoNode,
            Otherwise = SettingsNode.Parse([]),
        },
        token);

    /// <summary>Replaces <see cref="GrainKeeperClientOptions.MaxFrame"/> by the server's limit, if known.</summary>
    internal async Task AdoptFrameLimitAsync(CancellationToken token)
    {
        var settings = await ReadSettingsAsync(token).ConfigureAwait(false);
        if (int.TryParse(settings.GetValueOrDefault("jute.maxbuffer"), CultureInfo.InvariantCulture, out var limit))
        {
            _session.MaxFrame = limit;
        }
    }

    /// <summary>Lets this session's writes exceed jute.maxbuffer as <see cref="RestoreFrames"/> permits.</summary>
    /// <param name="exceedsQuotas">Whether all writes may also exceed the quotas that this client may change.</param>
    internal void BeginRestore(bool exceedsQuotas) =>
        _session.RestoresAbove = exceedsQuotas ? 0 : _session.MaxFrame - RequestHeader.Size;

    /// <summary>Whether a node or one of its descendants may have a quota.</summary>
    internal Task<bool> HasQuotasAsync(string path, CancellationToken token)
    {
        var full = _session.Chroot.ToServer(path);
        var body = RequestBodies.PathWatch([.. "/zookeeper/quota"u8, .. full.Length == 1 ? [] : full], watch: false);
        return _session.SendAsync(
            new PendingRequest<bool>(OpCode.Exists, body, path, (ref JuteReader r) => Stat.Read(ref r).NumChildren > 0)
            {
                Accepted = ErrorCode.NoNode,
            },
            token);
    }

    /// <summary>Returns an upper bound of the bytes that an operation adds to a multi.</summary>
    internal int SizeOf(TreeOperation operation)
    {
        // Lengths, flags and time to live; an ACL entry needs up to nine bytes more than in its stored form.
        const int Fields = MultiHeader.Size + 24;
        const int FieldsOfEntry = 9;
        var (path, data, acl) = operation switch
        {
            TreeOperation.Create c => (c.Path, c.Data.Length, c.Acl ?? DefaultAcl),
            TreeOperation.SetData s => (s.Path, s.Data.Length, null),
            TreeOperation.Delete d => (d.Path, 0, (AclList?)null),
            _ => throw new ArgumentException($"{operation.GetType().Name} restores nothing", nameof(operation)),
        };
        var aclBytes = acl is null ? 0 : acl.Encoded.Length + (FieldsOfEntry * acl.Count);
        return Fields + _session.Chroot.Length + Encoding.UTF8.GetByteCount(path) + data + aclBytes;
    }

    /// <summary>
    /// Applies operations as a multi. A single operation that is too large for a multi is sent without one, if
    /// necessary in several steps. The first request is queued before this method returns.
    /// </summary>
    internal Task<MultiResult> ApplyAsync(IReadOnlyList<TreeOperation> operations, CancellationToken token) =>
        operations is [var only] && SizeOf(only) > MaxMultiBytes
            ? ApplyAloneAsync(only, token)
            : TryMultiAsync(operations, token);

    /// <summary>Raises the number of the next sequential child of a node. A higher number remains.</summary>
    /// <returns>The error.</returns>
    internal Task<ErrorCode> RaiseSequenceAsync(string path, int sequence, CancellationToken token)
    {
        var body = new ArrayBufferWriter<byte>(256);
        RestoreRequests.WriteRaiseSequence(new JuteWriter(body), _session.Chroot.ToServer(path), sequence);
        MultiHeader.End.Write(new JuteWriter(body));
        return SendAsync(
            OpCode.Multi,
            body.WrittenMemory,
            path,
            (ref JuteReader r) => ReplyBodies.Multi(ref r, _session.Chroot) is { Succeeded: false } failed
                ? failed.Results[failed.FailedAt].Error
                : ErrorCode.Ok,
            token);
    }

    /// <summary>Sends a <see cref="RaiseVersionRequest"/>. All writes of the session must be restores.</summary>
    internal Task RaiseVersionAsync(OpCode type, string path, int version, CancellationToken token) => SendAsync(
        type, RaiseVersionRequest.Encode(_session.Chroot.ToServer(path), version), path, ReplyBodies.Nothing, token);

    private async Task<MultiResult> ApplyAloneAsync(TreeOperation operation, CancellationToken token)
    {
        var (path, steps) = StepsOf(operation);
        try
        {
            foreach (var (type, body) in steps)
            {
                await SendAsync(type, body, path, ReplyBodies.Nothing, token).ConfigureAwait(false);
            }

            return new MultiResult([new TreeOperationResult(ErrorCode.Ok)]);
        }
        catch (GrainKeeperException e) when (e.Code is ErrorCode.NodeExists or ErrorCode.NoNode)
        {
            return new MultiResult([new TreeOperationResult(e.Code)]);
        }
    }

    private (string Path, IReadOnlyList<(OpCode Type, ReadOnlyMemory<byte> Body)> Steps) StepsOf(TreeOperation change)
    {
        var chroot = _session.Chroot;
        switch (change)
        {
            case TreeOperation.Create c:
                var (acl, ttl) = (c.Acl ?? DefaultAcl, (long)(c.TimeToLive?.TotalMilliseconds ?? 0));
                var node = new CopiedNode(chroot.ToServer(c.Path), c.Data, c.DataIsNull, acl, c.Mode, ttl);

                // One request is better than steps, because the node's ACL may forbid the later ones.
                var limit = Math.Max(
                    _session.MaxFrame, _session.RestoresAbove < int.MaxValue ? RestoreRequests.MaxWholeNode : 0);
                return (c.Path, RestoreRequests.CreateInSteps(node with { IsAclStored = c.IsCopy }, limit));
            case TreeOperation.SetData s:
                var body = RestoreRequests.SetData(chroot.ToServer(s.Path), s.Data.Span, s.DataIsNull, s.Version);
                return (s.Path, [(OpCode.SetData, body)]);
            default:
                var (path, version) = (TreeOperation.Delete)change;
                return (path, [(OpCode.Delete, RequestBodies.PathVersion(chroot.ToServer(path), version))]);
        }
    }
}
