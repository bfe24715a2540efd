using GrainKeeper.Contracts;

// The message records are in the assembly of src/Common, because clients without Orleans use them too. This assembly contains what Orleans
// needs to serialize them. The attribute below generates the codecs for aliases and enumerations, and surrogates cover the other types.
[assembly: GenerateCodeForDeclaringAssembly(typeof(TreeName))]
