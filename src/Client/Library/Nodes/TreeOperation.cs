using System.Diagnostics.CodeAnalysis;
using System.Text;
using System.Text.Json.Serialization.Metadata;
using GrainKeeper.Client.Json;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client;

/// <summary>One operation of a multi.</summary>
public abstract record TreeOperation
{
    private TreeOperation()
    {
    }

    /// <summary>The typed value from which the data comes; null for bytes and text.</summary>
    internal OperationValue? Json { get; private init; }

    internal string NodePath => this switch
    {
        Create create => create.Path,
        Delete delete => delete.Path,
        SetData set => set.Path,
        _ => ((Check)this).Path,
    };

    /// <summary>Creates a node that holds a text.</summary>
    public static Create CreateText(string path, string text, CreateMode mode = CreateMode.Persistent) =>
        new(path, Encoding.UTF8.GetBytes(text), mode);

    /// <summary>Creates a node that holds JSON.</summary>
    public static Create CreateJson<T>(
        string path, T value, JsonTypeInfo<T> typeInfo, CreateMode mode = CreateMode.Persistent) =>
        new(path, default, mode) { Json = OperationValue.Of(value, typeInfo) };

    /// <summary>Creates a node that holds JSON.</summary>
    /// <remarks>Create a client with <see cref="GrainKeeperClientOptions.JsonOptions"/> before this call.</remarks>
    [RequiresUnreferencedCode(ClientJson.Reflection), RequiresDynamicCode(ClientJson.Reflection)]
    public static Create CreateJson<T>(string path, T value, CreateMode mode = CreateMode.Persistent) =>
        new(path, default, mode) { Json = OperationValue.Of(value) };

    /// <summary>Replaces a node's data by a text. The version −1 matches any.</summary>
    public static SetData SetText(string path, string text, int version = -1) =>
        new(path, Encoding.UTF8.GetBytes(text), version);

    /// <summary>Replaces a node's data by JSON. The version −1 matches any.</summary>
    public static SetData SetJson<T>(string path, T value, JsonTypeInfo<T> typeInfo, int version = -1) =>
        new(path, default, version) { Json = OperationValue.Of(value, typeInfo) };

    /// <summary>Replaces a node's data by JSON. The version −1 matches any.</summary>
    /// <remarks>Create a client with <see cref="GrainKeeperClientOptions.JsonOptions"/> before this call.</remarks>
    [RequiresUnreferencedCode(ClientJson.Reflection), RequiresDynamicCode(ClientJson.Reflection)]
    public static SetData SetJson<T>(string path, T value, int version = -1) =>
        new(path, default, version) { Json = OperationValue.Of(value) };

    /// <summary>Creates a node.</summary>
    /// <param name="Path">Its path.</param>
    /// <param name="Data">Its data.</param>
    /// <param name="Mode">The kind of node.</param>
    /// <param name="Acl">Its ACL; null for <see cref="GrainKeeperClientOptions.DefaultAcl"/>.</param>
    /// <param name="TimeToLive">Only for TTL nodes.</param>
    public sealed record Create(
        string Path,
        ReadOnlyMemory<byte> Data,
        CreateMode Mode = CreateMode.Persistent,
        AclList? Acl = null,
        TimeSpan? TimeToLive = null)
        : TreeOperation
    {
        /// <summary>The data.</summary>
        public ReadOnlyMemory<byte> Data { get => Json?.Data ?? field; init => (field, Json) = (value, null); } = Data;

        /// <inheritdoc cref="NodeDetails.DataIsNull"/>
        internal bool DataIsNull { get; init; }

        /// <summary>Whether the node is restored, so that its ACL may have a scheme that is unknown here.</summary>
        internal bool IsCopy { get; init; }
    }

    /// <summary>Deletes a node.</summary>
    /// <param name="Path">Its path.</param>
    /// <param name="Version">The expected version; −1 for any.</param>
    public sealed record Delete(string Path, int Version = -1) : TreeOperation;

    /// <summary>Replaces a node's data.</summary>
    /// <param name="Path">Its path.</param>
    /// <param name="Data">The data.</param>
    /// <param name="Version">The expected version; −1 for any.</param>
    public sealed record SetData(string Path, ReadOnlyMemory<byte> Data, int Version = -1) : TreeOperation
    {
        /// <summary>The data.</summary>
        public ReadOnlyMemory<byte> Data { get => Json?.Data ?? field; init => (field, Json) = (value, null); } = Data;

        /// <inheritdoc cref="NodeDetails.DataIsNull"/>
        internal bool DataIsNull { get; init; }
    }

    /// <summary>Fails the multi unless the node has this version.</summary>
    /// <param name="Path">Its path.</param>
    /// <param name="Version">The expected version; −1 to check only that the node exists.</param>
    public sealed record Check(string Path, int Version) : TreeOperation;
}
