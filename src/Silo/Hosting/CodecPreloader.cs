using System.Collections.Concurrent;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Grains.Hosting;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Options;
using Orleans.Serialization.Activators;
using Orleans.Serialization.Cloning;
using Orleans.Serialization.Codecs;
using Orleans.Serialization.Configuration;
using Orleans.Serialization.Invocation;
using Orleans.Serialization.Serializers;

namespace GrainKeeper.Silo.Hosting;

/// <summary>
/// Creates the codecs of all messages between silos, and of the declared types of their fields, in advance. Orleans creates generic codecs by
/// reflection when a message first needs them, but a native program has only the codecs that were compiled into it (Native/rd.xml). Creating them all
/// at startup lets the release test detect a missing codec before a running server needs it.
/// </summary>
internal static class CodecPreloader
{
    /// <summary>With the value 1, the native program creates all codecs when it starts. This is off by default, because the codecs use memory.</summary>
    public const string Variable = "PRELOAD_CODECS";

    private static readonly Type[] AssemblyMarkers = [typeof(GrainId), typeof(IManagementGrain), typeof(Orleans.Runtime.Silo), typeof(IServerInfoGrain), typeof(IServerShutdown)];

    /// <summary>Makes Orleans create its codecs with <see cref="CodecServices"/>. Call it after the silo's services are added.</summary>
    public static void Register(IServiceCollection services)
    {
        var generic = services.Where(s => !s.IsKeyedService && CodecServices.HolderInterfaces.Contains(s.ServiceType)).ToDictionary(s => s.ServiceType, s => s.ImplementationType!);
        services.AddSingleton(s => new CodecServices(s, generic));
        services.Replace(ServiceDescriptor.Singleton(s => new CodecProvider(s.GetRequiredService<CodecServices>(), s.GetRequiredService<IOptions<TypeManifestOptions>>())));
        for (var i = 0; i < services.Count; i++)
        {
            // These factories create codecs too, such as the codecs of grain references.
            if (services[i] is { IsKeyedService: false, ImplementationType: { } factory } && services[i].ServiceType == typeof(ISpecializableCodec))
            {
                services[i] = ServiceDescriptor.Singleton(s => (ISpecializableCodec)ActivatorUtilities.CreateInstance(s.GetRequiredService<CodecServices>(), factory));
            }
        }
    }

    /// <returns>The types of all objects that the codecs consist of.</returns>
    /// <exception cref="NotSupportedException">The program is native, and lacks a codec.</exception>
    public static IEnumerable<Type> Load(IServiceProvider services)
    {
        var provider = services.GetRequiredService<CodecProvider>();
        foreach (var type in MessageTypes(services.GetRequiredService<IOptions<TypeManifestOptions>>().Value))
        {
            _ = provider.TryGetCodec(type);
            _ = provider.TryGetDeepCopier(type);
        }

        return services.GetRequiredService<CodecServices>().Complete();
    }

    private static IEnumerable<Type> MessageTypes(TypeManifestOptions manifest)
    {
        var assemblies = AssemblyMarkers.Select(t => t.Assembly).ToHashSet();
        var types = manifest.Serializers.Concat(manifest.FieldCodecs).Concat(manifest.Converters)
            .Where(codec => !codec.IsGenericTypeDefinition && assemblies.Contains(codec.Assembly))
            .SelectMany(codec => codec.GetInterfaces())
            .Where(i => IsInstanceOf(i, typeof(IFieldCodec<>)) || IsInstanceOf(i, typeof(IConverter<,>)))
            .Select(i => i.GenericTypeArguments[0])
            .Append(typeof(AggregateException))
            .ToList();

        // Each grain method has a request class. The type argument of its base class is the result type.
        var results = types.Select(t => t.BaseType).Where(b => IsInstanceOf(b, typeof(TaskRequest<>)) || IsInstanceOf(b, typeof(Request<>))).Select(b => b!.GenericTypeArguments[0]);
        return types.Concat(results.SelectMany(result => new[] { result, typeof(Response<>).MakeGenericType(result) }));
    }

    private static bool IsInstanceOf(Type? type, Type definition) => type is { IsConstructedGenericType: true } && type.GetGenericTypeDefinition() == definition;
}

/// <summary>
/// The service provider from which Orleans creates its codecs. A codec gets the codecs of its fields from generic holders. In a native program, the
/// host's container refuses to create these holders for value types, even if they are compiled into the program. This class creates them instead.
/// </summary>
/// <param name="container">The host's services.</param>
/// <param name="holders">The generic class that implements each of <see cref="HolderInterfaces"/>.</param>
internal sealed class CodecServices(IServiceProvider container, IReadOnlyDictionary<Type, Type> holders) : IServiceProvider
{
    public static readonly Type[] HolderInterfaces = [typeof(IFieldCodec<>), typeof(IBaseCodec<>), typeof(IValueSerializer<>), typeof(IActivator<>), typeof(IDeepCopier<>), typeof(IBaseCopier<>)];

    private readonly ConcurrentDictionary<Type, object?> _requested = new();
    private readonly ConcurrentQueue<object> _unresolved = new();

    public object? GetService(Type serviceType) => serviceType == typeof(IServiceProvider) ? this : _requested.GetOrAdd(serviceType, Create);

    /// <summary>Makes all holders create their codecs, which may request further holders.</summary>
    /// <returns>The types of the holders, of their codecs, and of the objects that Orleans created without the container.</returns>
    public IEnumerable<Type> Complete()
    {
        var codecs = new List<Type>();
        while (_unresolved.TryDequeue(out var holder))
        {
            codecs.Add(holder.GetType().GetProperty("Value")!.GetValue(holder)!.GetType());
        }

        return codecs.Concat(_requested.Select(r => r.Value?.GetType() ?? r.Key));
    }

    private object? Create(Type serviceType)
    {
        if (!serviceType.IsConstructedGenericType || !holders.TryGetValue(serviceType.GetGenericTypeDefinition(), out var definition))
        {
            return container.GetService(serviceType);
        }

        var holder = ActivatorUtilities.CreateInstance(container, definition.MakeGenericType(serviceType.GenericTypeArguments));
        _unresolved.Enqueue(holder);
        return holder;
    }
}
