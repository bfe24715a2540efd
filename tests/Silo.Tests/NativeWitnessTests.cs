using System.Reflection;
using System.Xml.Linq;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Silo.Hosting;
using Orleans.Serialization.Invocation;

namespace GrainKeeper.Silo.Tests;

/// <summary>The native program of the witness has only the generic codecs that its rd.xml names.</summary>
public sealed class NativeWitnessTests
{
    private const string Directives = "src/Silo/Native/rd.xml";

    [Fact]
    [Trait("Tier", "Full")]
    public void Native_program_includes_the_codecs_of_all_messages()
    {
        using var file = new TemporaryConfiguration("id=1\nserver.1=127.0.0.1:11:12\n");
        using var host = ServerHost.Build(file.Load([$"dataDir={file.Directory}"]), new ServerHostOptions { ConfigureServices = CodecPreloader.Register });
        var needed = Format(CodecPreloader.Load(host.Services));
        if (Environment.GetEnvironmentVariable("WRITE_PAGES") == "1")
        {
            File.WriteAllText(Path.Combine(Repository.Root, Directives), needed);
        }

        Assert.True(needed == Repository.Read(Directives), $"{Directives} differs from the messages. Update it with: WRITE_PAGES=1 dotnet test tests/Silo.Tests -c Release --filter NativeWitnessTests");
    }

    /// <summary>Orleans selects the codec of such a field by the type of its value, which <see cref="CodecPreloader"/> cannot know.</summary>
    [Fact]
    public void No_message_has_a_field_of_an_interface_or_object()
    {
        var messages = typeof(IServerInfoGrain).Assembly.GetTypes().Where(t => t.IsDefined(typeof(GenerateSerializerAttribute)) || t.IsAssignableTo(typeof(IInvokable)));
        var fields = messages.SelectMany(t => t.GetFields(BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.DeclaredOnly));
        Assert.Empty(fields.Where(f => f.Name != "_target" && IsOpen(f.FieldType)).Select(f => $"{f.DeclaringType}.{f.Name}"));

        static bool IsOpen(Type type) => type.IsInterface || type == typeof(object) || (type.HasElementType && IsOpen(type.GetElementType()!)) || type.GenericTypeArguments.Any(IsOpen);
    }

    /// <summary>Instances that differ only in reference types share their code, so the file names one of them.</summary>
    private static string Format(IEnumerable<Type> types)
    {
        var instances = types.Where(t => t.IsConstructedGenericType && !t.IsInterface && !t.IsArray).OrderBy(NameOf, StringComparer.Ordinal).DistinctBy(SharedFormOf);

        // Orleans inspects its codec for long tuples, although no message has one.
        var byAssembly = instances.Append(typeof(ValueTuple<,,,,,,,>)).ToLookup(t => t.Assembly.GetName().Name!, t => new XElement("Type", new XAttribute("Name", NameOf(t)), new XAttribute("Dynamic", "Required All")));
        var parts = typeof(ServerHost).Assembly.GetCustomAttributes<ApplicationPartAttribute>().Select(p => p.AssemblyName);
        var assemblies = parts.Union(byAssembly.Select(a => a.Key)).Order(StringComparer.Ordinal).Select(name => new XElement("Assembly", new XAttribute("Name", name), byAssembly[name]));
        return new XDocument(new XComment($" Written by {nameof(NativeWitnessTests)}: the assemblies and generic types that Orleans uses by reflection. "), new XElement("Directives", new XElement("Application", assemblies))) + "\n";
    }

    private static string SharedFormOf(Type type) =>
        type.IsConstructedGenericType ? $"{type.GetGenericTypeDefinition()}[{string.Join(',', type.GenericTypeArguments.Select(a => a.IsValueType ? SharedFormOf(a) : "class"))}]" : type.ToString();

    /// <summary>Returns the name without the versions of assemblies, which change with each release.</summary>
    private static string NameOf(Type type) =>
        type.IsArray ? $"{NameOf(type.GetElementType()!)}[]"
        : type.IsConstructedGenericType ? $"{type.GetGenericTypeDefinition().FullName}[{string.Join(',', type.GenericTypeArguments.Select(a => $"[{NameOf(a)},{a.Assembly.GetName().Name}]"))}]"
        : type.FullName!;
}
